package wire

import (
	"bytes"
	"errors"
	"fmt"
	"sort"
)

// ErrUncuttable is returned, wrapped, by Parts if one sample with its labels is larger than maxStored. Scan rejects such series for
// Request.MaxStored, so this can only happen if maxStored is smaller.
var ErrUncuttable = errors.New("wire: one sample with its labels exceeds the limit")

// Part is a stored body (a snappy block) with its counts.
type Part struct {
	Body   []byte
	Counts Counts
}

// fragment is a series, or a piece of a series that is too long for one entry.
type fragment struct {
	series int
	// The fragment has the samples that begin at or after from, and before to. The first fragment of a series also has the exemplars.
	from, to int32
}

// sampleRuns says where samples follow each other in the series that is being cut. Each fragment needs the other fields of the series, and
// jumps over the runs to find them. Otherwise the time to write a series would grow with the square of its length.
type sampleRuns struct {
	series *Series
	runs   []span
}

// findIn finds the runs of a series, unless they are known.
func (s *sampleRuns) findIn(r *Request, series *Series) {
	if s.series == series {
		return
	}
	s.series, s.runs = series, s.runs[:0]
	f := r.fieldsOf(series)
	for f.next() {
		switch last := len(s.runs) - 1; {
		case !r.Protocol.seriesField(f.num).isSample():
		case last >= 0 && int(s.runs[last].end) == f.head:
			s.runs[last].end = int32(f.end)
		default:
			s.runs = append(s.runs, span{int32(f.head), int32(f.end)})
		}
	}
}

// endOfRun returns the end of the run that has the current field. For a field in no known run, it returns the end of the field.
func (s *sampleRuns) endOfRun(f *fields) int {
	i := sort.Search(len(s.runs), func(i int) bool { return int(s.runs[i].end) > f.head })
	if i < len(s.runs) && int(s.runs[i].start) <= f.head {
		return int(s.runs[i].end)
	}
	return f.end
}

// wholeSeries returns series i as one fragment.
func (r *Request) wholeSeries(i int) fragment { return fragment{i, r.Series[i].start, r.Series[i].end} }

// isWritten says whether series i is written: it is not rejected, and rejected exemplars and dropped samples are not all that it has.
func (r *Request) isWritten(i int) bool {
	s := &r.Series[i]
	return s.Reason == "" && s.Counts.Series > 0 && !r.cutoffOf(i).dropsAllSamples(s)
}

// Parts writes the series in pick (nil: all series) into stored bodies of at most maxStored bytes each (zero: Request.MaxStored). It leaves
// out the series that Scan has rejected, the replica labels that Scan was given, and the samples that DropUpTo drops. withOthers puts the
// fields besides series in front: metadata of 1.0 and unknown fields.
//
// A request is cut between series where possible, else between the samples of one series. Samples keep their order. If maxStored is below
// WrittenOutMax, the texts of each 2.0 body, written out, take at most WrittenOutMax. The bodies are newly allocated.
func (r *Request) Parts(pick []int32, withOthers bool, maxStored int) ([]Part, error) {
	if maxStored <= 0 {
		maxStored = r.maxStored()
	}
	c := cutter{r: r, max: maxStored, ratio: 3, fragments: r.fragments[:0]}
	if withOthers {
		c.others = r.extra
	}
	for _, i := range pick {
		c.addSeries(int(i))
	}
	for i := 0; pick == nil && i < len(r.Series); i++ {
		c.addSeries(i)
	}
	r.fragments = c.fragments
	giveBack := r.writer.borrowBuffers() // hundreds of requests may wait for their commits, but few are being written
	defer giveBack()
	if whole, fits := c.writeWhole(); fits {
		return []Part{whole}, nil
	}
	for len(c.others)+len(c.fragments) > 0 {
		if r.MaxParts > 0 && len(c.parts) == r.MaxParts {
			return nil, &LimitError{"batches", r.MaxParts}
		}
		if err := c.writePart(); err != nil {
			return nil, err
		}
	}
	return c.parts, nil
}

// Smallest returns received, which is the Snappy block of the scanned message, or a new block if that is smaller.
// Prometheus' encoder takes up to half as many bytes more than Compress.
func (r *Request) Smallest(received []byte) []byte {
	w := &r.writer
	giveBack := w.borrowBuffers()
	defer giveBack()
	if w.stored = Compress(w.stored, r.raw); len(w.stored) < len(received) {
		return bytes.Clone(w.stored)
	}
	return received
}

// cutter divides a request into parts, and writes them.
type cutter struct {
	r         *Request
	max       int
	others    []extra    // metadata and unknown fields that are still to be written
	fragments []fragment // series that are still to be written
	ratio     float64    // expected ratio of decoded to stored size: a little less than that of the last part
	parts     []Part
}

// addSeries adds a series to the fragments that are to be written. A series that is too long for one entry becomes several fragments.
func (c *cutter) addSeries(i int) {
	r := c.r
	if !r.isWritten(i) {
		return
	}
	s, p, most := &r.Series[i], r.wholeSeries(i), decodedSizeMax(c.max)
	if s.sizeWrittenOut() > most {
		all, _ := r.measureSamples(s)
		room, size := most-(s.sizeWrittenOut()-all), 0
		f := r.fieldsOf(s)
		for f.next() {
			if !r.Protocol.seriesField(f.num).isSample() {
				continue
			}
			n := f.end - f.head
			if size > 0 && size+n > room {
				c.fragments = append(c.fragments, fragment{i, p.from, int32(f.head)})
				p.from, size = int32(f.head), 0
			}
			size += n
		}
	}
	c.fragments = append(c.fragments, p)
}

// writeWhole tries to write everything as one part. Series with Kubernetes' labels compress about ten times, so a usual
// request of them fits. If it does not, writePart cuts it, where earlier releases did: the ids of a retry depend on that.
func (c *cutter) writeWhole() (_ Part, fits bool) {
	const ratio = 10
	all, w := len(c.others)+len(c.fragments), &c.r.writer
	raw, counts, others, fragments := c.writeBody(all, ratio*c.max)
	if all == 0 || others+fragments < all {
		return Part{}, false
	}
	if w.stored = Compress(w.stored, raw); len(w.stored) > c.max {
		return Part{}, false
	}
	return Part{Body: bytes.Clone(w.stored), Counts: counts}, true
}

// writePart writes the next part. How much fits is known only after compression. So it first tries as much as the last part had for its
// size, and takes less if that was too much.
func (c *cutter) writePart() error {
	w := &c.r.writer
	for most := len(c.others) + len(c.fragments); ; {
		raw, counts, others, fragments := c.writeBody(most, int(c.ratio*float64(c.max)))
		w.stored = Compress(w.stored, raw)
		n, stored := others+fragments, len(w.stored)
		switch {
		case stored <= c.max:
			c.parts = append(c.parts, Part{Body: bytes.Clone(w.stored), Counts: counts})
			c.ratio = max(1, 0.95*float64(len(raw))/float64(stored))
			c.others, c.fragments = c.others[others:], c.fragments[fragments:]
			return nil
		case n == 1:
			return fmt.Errorf("%w: it takes %d bytes of %d", ErrUncuttable, stored, c.max)
		}
		c.ratio = 0.9 * float64(len(raw)) / float64(stored)
		if most = n - 1; len(raw) <= int(c.ratio*float64(c.max)) || n < 8 {
			most = n / 2
		}
	}
}

// writeBody writes fields and series into a body until the body has its target size, or the given number of them. It writes at least one.
// It returns how many fields and how many series it has written.
func (c *cutter) writeBody(most, target int) (raw []byte, counts Counts, others, fragments int) {
	r, w := c.r, &c.r.writer
	w.reset()
	w.beginRequest(r)
	hasRoom := func() bool { return others+fragments == 0 || others+fragments < most && w.bodyBytes() < target }
	for ; others < len(c.others) && hasRoom(); others++ {
		x := c.others[others]
		if w.series = append(w.series, r.raw[x.start:x.end]...); x.metadata {
			counts.Metadata++
		}
	}
	for ; fragments < len(c.fragments) && hasRoom(); fragments++ {
		p := c.fragments[fragments]
		if texts := counts.Texts + r.Series[p.series].Counts.Texts; texts > WrittenOutMax && c.max < WrittenOutMax && fragments > 0 {
			break
		}
		w.writeSeries(r, p, &counts)
	}
	if r.Protocol == V1 {
		return w.series, counts, others, fragments
	}
	w.whole = w.finishBody(w.whole, V2)
	return w.whole, counts, others, fragments
}

// AppendSeries appends series i of a 1.0 body to dst, unchanged. Series in a row are a valid 1.0 body.
func (r *Request) AppendSeries(dst []byte, i int) []byte {
	s := &r.Series[i]
	return append(dst, r.raw[s.head:s.end]...)
}

// AppendOthers appends the fields besides series and symbols to dst: metadata of 1.0 and unknown fields.
func (r *Request) AppendOthers(dst []byte) []byte {
	for _, x := range r.extra {
		dst = append(dst, r.raw[x.start:x.end]...)
	}
	return dst
}
