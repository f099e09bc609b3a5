package fetch

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"
	"github.com/prometheus/prometheus/tsdb/chunkenc"

	"github.com/highlander-io/highlander/verify/compare"
)

// Read says which samples to read from a server.
type Read struct {
	Period compare.Period
	// Matchers apply to the labels in the server's database. They must not name an external label.
	Matchers []*labels.Matcher
	// Name is called with the labels of each series, including the external labels. It returns the series without
	// samples, or false to skip it.
	Name func(labels.Labels) (compare.Series, bool)
	// Keep is called for each series after it is read, and returns false to omit it from the result. It may be nil.
	Keep func(compare.Series) bool
	// Histograms includes exponential native histograms in the result, and CustomBuckets those with custom buckets.
	Histograms, CustomBuckets bool
	// OnCustomBuckets is called with the series of each sample that is skipped because it has custom
	// buckets. It may be nil.
	OnCustomBuckets func(*compare.Series)
	// WeightMax limits the Weight of the result. 0 means no limit.
	WeightMax int
}

// ErrTooMuch is returned, along with the series read so far, by a read that exceeds its WeightMax.
var ErrTooMuch = errors.New("too many samples for one read")

// The memory needed for a series and for a native histogram sample, in units of one float sample.
const (
	SeriesWeight    = 40
	histogramWeight = 12
)

// Weight estimates the memory used by series, in units of one float sample.
func Weight(list []compare.Series) (weight int) {
	for i := range list {
		weight += SeriesWeight + len(list[i].Samples) + len(list[i].NaNs) + histogramWeight*len(list[i].Histograms)
	}
	return weight
}

// frameBytesMax is the limit of Prometheus' own client.
const frameBytesMax = 50 << 20

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

var errDamaged = errors.New("cut off or damaged")

// Read reads samples from the server. A server that restarts truncates its response, so a damaged response is retried
// once. Name and Keep then see some series twice.
func (s *Server) Read(ctx context.Context, r Read) ([]compare.Series, error) {
	list, err := s.readOnce(ctx, r)
	if errors.Is(err, errDamaged) {
		return s.readOnce(ctx, r)
	}
	return list, err
}

// CheckRead returns an error if the server's samples cannot be read, as from an agent or through a proxy that denies it.
func (s *Server) CheckRead(ctx context.Context) error {
	skip := func(labels.Labels) (compare.Series, bool) { return compare.Series{}, false }
	now := time.Now().UnixMilli() // for an older time, a server would wait for its own remote_read
	_, err := s.Read(ctx, Read{Period: compare.Period{From: now - 1, To: now}, Matchers: []*labels.Matcher{IsUp}, Name: skip})
	return err
}

// readOnce makes one streamed remote read. It returns an error that wraps errDamaged if the stream cannot be decoded,
// and ErrTooMuch, with the series so far, if they exceed r.WeightMax.
func (s *Server) readOnce(ctx context.Context, r Read) ([]compare.Series, error) {
	body, err := r.encode()
	if err != nil {
		return nil, err
	}
	response, err := s.do(ctx, request{path: "/api/v1/read", body: string(body), header: http.Header{
		"Content-Type": {"application/x-protobuf"}, "Content-Encoding": {"snappy"}, "X-Prometheus-Remote-Read-Version": {"0.1.0"},
	}})
	if err != nil {
		return nil, s.fail(err, s.explain(err))
	}
	defer response.Body.Close()
	if !strings.HasPrefix(response.Header.Get("Content-Type"), "application/x-streamed-protobuf") {
		return nil, s.fail(errNoAPI, fmt.Errorf("%s does not stream at /api/v1/read, as Prometheus does since 2.13", s.name))
	}
	list, err := r.decode(bufio.NewReaderSize(response.Body, 16<<10))
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case errors.Is(err, errTooLarge):
		return nil, s.fail(err, s.explain(err))
	case err != nil && !errors.Is(err, ErrTooMuch):
		return nil, s.fail(errDamaged,
			fmt.Errorf("the samples from %s are %w (%w); its log may say why. Try again", s.name, errDamaged, err))
	}
	return list, err
}

// encode returns the snappy-compressed remote read request for r, which asks for a stream of chunks.
func (r *Read) encode() ([]byte, error) {
	types := map[labels.MatchType]prompb.LabelMatcher_Type{
		labels.MatchEqual: prompb.LabelMatcher_EQ, labels.MatchNotEqual: prompb.LabelMatcher_NEQ,
		labels.MatchRegexp: prompb.LabelMatcher_RE, labels.MatchNotRegexp: prompb.LabelMatcher_NRE,
	}
	query := &prompb.Query{StartTimestampMs: r.Period.From, EndTimestampMs: r.Period.To - 1}
	for _, m := range r.Matchers {
		query.Matchers = append(query.Matchers, &prompb.LabelMatcher{Type: types[m.Type], Name: m.Name, Value: m.Value})
	}
	body, err := (&prompb.ReadRequest{
		Queries:               []*prompb.Query{query},
		AcceptedResponseTypes: []prompb.ReadRequest_ResponseType{prompb.ReadRequest_STREAMED_XOR_CHUNKS},
	}).Marshal()
	return snappy.Encode(nil, body), err
}

// decode reads frames to the end of the stream. A series may continue in the next frame. It skips the series that
// r.Name or r.Keep rejects, and stops with ErrTooMuch once the others exceed r.WeightMax.
func (r *Read) decode(stream *bufio.Reader) ([]compare.Series, error) {
	var (
		list     []compare.Series
		weight   int
		size     resultSize
		frame    []byte
		builder  labels.ScratchBuilder
		last     labels.Labels
		isWanted bool
		chunks   chunkReader
	)
	finish := func() {
		if isWanted && !r.finish(&list[len(list)-1]) {
			weight -= Weight(list[len(list)-1:])
			size.bytes -= bytesOf(list[len(list)-1:])
			list = list[:len(list)-1]
		}
	}
	for {
		var err error
		if frame, err = readFrame(stream, frame); errors.Is(err, io.EOF) {
			finish()
			return list, nil
		} else if err != nil {
			return nil, err
		}
		var response prompb.ChunkedReadResponse
		if err := response.Unmarshal(frame); err != nil {
			return nil, err
		}
		for _, part := range response.ChunkedSeries {
			if set := part.ToLabels(&builder, nil); !labels.Equal(set, last) {
				finish()
				if err := size.countSeries(); err != nil {
					return nil, err
				}
				var series compare.Series
				last = set
				if series, isWanted = r.Name(set); isWanted {
					list = append(list, series)
					weight += SeriesWeight
					size.bytes += bytesOf(list[len(list)-1:])
				}
			}
			if !isWanted {
				continue
			}
			newest := list[len(list)-1:]
			weight -= Weight(newest)
			if err := chunks.add(r, newest, part.Chunks, &size); err != nil {
				return nil, err
			}
			if weight += Weight(newest); r.WeightMax > 0 && weight > r.WeightMax {
				return list, ErrTooMuch
			}
		}
	}
}

// readFrame reads one frame. It returns io.EOF only between frames. Older servers append the text of a late error to
// the stream, which is rejected as an invalid frame.
func readFrame(stream *bufio.Reader, buffer []byte) ([]byte, error) {
	if _, err := stream.Peek(1); err != nil {
		return nil, err
	}
	size, err := binary.ReadUvarint(stream)
	if err != nil || size > frameBytesMax {
		return nil, errors.New("a frame has no valid length")
	}
	buffer = slices.Grow(buffer[:0], int(size)+crc32.Size)[:int(size)+crc32.Size]
	if _, err := io.ReadFull(stream, buffer); err != nil {
		return nil, errors.New("the last frame is incomplete")
	}
	if binary.BigEndian.Uint32(buffer) != crc32.Checksum(buffer[crc32.Size:], castagnoli) {
		return nil, errors.New("a frame has a wrong checksum")
	}
	return append(buffer[:0], buffer[crc32.Size:]...), nil
}

// finish sorts and deduplicates the samples of a series, whose chunks may overlap. It reports whether the series
// belongs in the result.
func (r *Read) finish(s *compare.Series) bool {
	compare.SortByTime(s.Samples)
	s.Samples = slices.CompactFunc(s.Samples, func(a, b compare.Sample) bool { return a.T == b.T })
	return len(s.Samples)+len(s.NaNs) > 0 && (r.Keep == nil || r.Keep(*s))
}

// chunkReader reuses its iterator from one chunk to the next.
type chunkReader struct{ iterator chunkenc.Iterator }

// add decodes chunks, and appends their samples within the read's period to the only series in newest. It adds
// their memory to size.
func (c *chunkReader) add(r *Read, newest []compare.Series, encoded []prompb.Chunk, size *resultSize) error {
	series := &newest[0]
	chunks := make([]chunkenc.Chunk, len(encoded))
	count := 0
	for i, e := range encoded {
		if len(e.Data) < 2 { // every encoding begins with the number of samples
			return errors.New("a chunk is empty")
		}
		var err error
		if chunks[i], err = chunkenc.FromData(chunkenc.Encoding(e.Type), e.Data); err != nil {
			return err
		}
		count += chunks[i].NumSamples()
	}
	others := size.bytes - bytesOf(newest)
	series.Samples = slices.Grow(series.Samples, min(count, math.MaxUint16)) // the count is only a claim so far
	for _, chunk := range chunks {
		c.iterator = chunk.Iterator(c.iterator)
		for kind := c.iterator.Next(); kind != chunkenc.ValNone; kind = c.iterator.Next() {
			if kind != chunkenc.ValFloat {
				if err := c.addHistogram(r, series, kind); err != nil {
					return err
				}
			} else if t, v := c.iterator.At(); r.Period.Has(t) {
				addSample(series, compare.Sample{T: t, V: v})
			}
		}
		size.bytes = others + bytesOf(newest)
		if err := cmp.Or(c.iterator.Err(), size.check()); err != nil {
			return err
		}
	}
	return nil
}

// addSample appends s to the series. NaNs, which include stale markers, are kept apart because they are not compared.
func addSample(series *compare.Series, s compare.Sample) {
	if math.IsNaN(s.V) {
		series.NaNs = append(series.NaNs, s)
	} else {
		series.Samples = append(series.Samples, s)
	}
}

// addHistogram adds the native histogram at the iterator to series: its count as the sample to compare, and its
// encoding for a refill. It skips the types that r does not include.
func (c *chunkReader) addHistogram(r *Read, series *compare.Series, kind chunkenc.ValueType) error {
	if !r.Histograms && !r.CustomBuckets && r.OnCustomBuckets == nil || !r.Period.Has(c.iterator.AtT()) {
		return nil
	}
	var h prompb.Histogram
	if kind == chunkenc.ValHistogram {
		h = prompb.FromIntHistogram(c.iterator.AtHistogram(nil))
	} else {
		h = prompb.FromFloatHistogram(c.iterator.AtFloatHistogram(nil))
	}
	if (r.Histograms || series.HasCustomBuckets) && value.IsStaleNaN(h.Sum) { // a scrape writes the marker as a float
		addSample(series, compare.Sample{T: h.Timestamp, V: h.Sum})
		return nil
	}
	isCustom := histogram.IsCustomBucketsSchema(h.Schema)
	isConverted := isCustom && !r.CustomBuckets
	if isConverted && r.OnCustomBuckets != nil {
		r.OnCustomBuckets(series)
	}
	if isConverted || !isCustom && !r.Histograms {
		return nil
	}
	// The reset hint refers to the server's previous sample, but in the storage the previous sample may
	// be a different one.
	if h.ResetHint != prompb.Histogram_GAUGE {
		h.ResetHint = prompb.Histogram_UNKNOWN
	}
	encoded, err := h.Marshal()
	if series.Histograms == nil {
		series.Histograms = map[int64][]byte{}
	}
	series.Histograms[h.Timestamp] = encoded
	series.HasCustomBuckets = series.HasCustomBuckets || isCustom
	addSample(series, compare.Sample{T: h.Timestamp, V: float64(h.GetCountInt()) + h.GetCountFloat()})
	return err
}
