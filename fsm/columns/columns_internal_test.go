package columns

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"
	"google.golang.org/protobuf/encoding/protowire"
	"pgregory.net/rapid"

	"github.com/highlander-io/highlander/test/expect"
)

func field(number protowire.Number, content []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), content)
}

// oddValues would change if they went through an integer or through arithmetic: −0, NaNs, and the edges of integers.
var oddValues = []uint64{
	0, 1 << 63, 0x7ff0000000000002, 0x7ff8000000000001, 0xfff8000000000abc, 0x7ff0000000000000, 1,
	math.Float64bits(1 << 53), math.Float64bits(1<<53 - 1), math.Float64bits(1 << 63), math.Float64bits(-(1 << 63)),
}

// drawSeries encodes by hand, because the generated encoder leaves out a value of −0.
func drawSeries(t *rapid.T) (series []byte) {
	text := rapid.SampledFrom([]string{"", "a", "b", "job", strings.Repeat("long", 40)})
	for range rapid.IntRange(0, 5).Draw(t, "labels") {
		label := prompb.Label{Name: text.Draw(t, "name"), Value: text.Draw(t, "value")}
		series = append(series, field(1, expect.Value(label.Marshal()))...)
	}
	integers := rapid.Map(rapid.Int64(), func(n int64) uint64 { return math.Float64bits(float64(n)) })
	for range rapid.SampledFrom([]int{1, 1, 1, 1, 0, 2}).Draw(t, "samples") {
		var content []byte
		if rapid.IntRange(0, 4).Draw(t, "has a value") < 4 {
			bits := rapid.OneOf(rapid.SampledFrom(oddValues), integers, rapid.Uint64()).Draw(t, "value")
			content = binary.LittleEndian.AppendUint64([]byte{tagValue}, bits)
		}
		if time := rapid.Int64().Draw(t, "time"); time != 0 {
			content = binary.AppendUvarint(append(content, tagTime), uint64(time))
		}
		series = append(series, field(2, content)...)
	}
	return field(1, series)
}

func checkRoundTrip(t rapid.TB, message []byte) {
	body := expect.Value(Encode([]byte("old"), message))
	got, err := Decode([]byte("old"), body)
	if err != nil || !bytes.Equal(got, message) || expect.Value(DecodedLen(body)) != len(message) {
		t.Fatalf("%x comes back as %x, %v", message, got, err)
	}
	got, err = snappy.Decode(nil, expect.Value(ToSnappy([]byte("old"), body)))
	if err != nil || !bytes.Equal(got, message) {
		t.Fatalf("%x comes back from Snappy as %x, %v", message, got, err)
	}
}

func TestEveryMessageComesBackBitForBit(t *testing.T) {
	expect.SeedRapid(t)
	rapid.Check(t, func(t *rapid.T) {
		message := bytes.Join(rapid.SliceOfN(rapid.Custom(drawSeries), 1, 60).Draw(t, "series"), nil)
		checkRoundTrip(t, message)
		message[rapid.IntRange(0, len(message)-1).Draw(t, "at")] = rapid.Byte().Draw(t, "other")
		checkRoundTrip(t, message)
	})
}

// scrape returns a message with every kind of record and of reference. Its series 3 may have an exemplar.
func scrape(series int, hasExemplar bool) []byte {
	req := prompb.WriteRequest{Metadata: []prompb.MetricMetadata{{MetricFamilyName: "metric_0", Help: "Help."}}}
	for i := range series {
		req.Timeseries = append(req.Timeseries, prompb.TimeSeries{
			Labels: []prompb.Label{
				{Name: "__name__", Value: fmt.Sprint("metric_", i/7)},
				{Name: "id", Value: strings.Repeat("/slice", 22) + fmt.Sprint(i%7)},
				{Name: "job", Value: "kubelet"},
			},
			Samples: []prompb.Sample{{Value: float64(i%5*(i-8)) / 2, Timestamp: 1767366245000 + int64(i%3)}},
		})
	}
	if hasExemplar {
		req.Timeseries[3].Exemplars = []prompb.Exemplar{{Labels: []prompb.Label{{Name: "trace_id", Value: "abc"}}, Value: 1}}
	}
	return expect.Value(req.Marshal())
}

func TestSnappyBlockCopiesLabelsFromFarBack(t *testing.T) {
	between := field(3, make([]byte, 100_000))
	message := slices.Concat(scrape(2000, false), between, scrape(2000, true))
	checkRoundTrip(t, message)
	block := expect.Value(ToSnappy(nil, expect.Value(Encode(nil, message))))
	if most := len(between) + 4000*50; len(block) > most {
		t.Errorf("%d bytes became a block of %d, want at most %d", len(message), len(block), most)
	}
}

func TestStoredBodyOfLevel6StaysReadable(t *testing.T) {
	message := expect.Value(Decode(nil, expect.Value(os.ReadFile("testdata/level6.body"))))
	expect.Equal(t, "is the same message", bytes.Equal(message, scrape(20, true)), true)
}

func TestExemplarCostsOnlyItsOwnBytes(t *testing.T) {
	without, with := expect.Value(Encode(nil, scrape(2000, false))), expect.Value(Encode(nil, scrape(2000, true)))
	if len(with) > len(without)+100 {
		t.Errorf("%d bytes with an exemplar, %d without", len(with), len(without))
	}
}

func TestDamagedBodyIsAnError(t *testing.T) {
	message := scrape(20, true)
	body := expect.Value(Encode(nil, message))
	for at := range body {
		if _, err := Decode(nil, body[:at]); !errors.Is(err, errDamaged) {
			t.Fatalf("the first %d bytes: %v", at, err)
		}
		for bit := range 8 { // a few bits of a zstd frame have no effect
			changed := bytes.Clone(body)
			changed[at] ^= 1 << bit
			if got, err := Decode(nil, changed); err == nil && !bytes.Equal(got, message) {
				t.Fatalf("bit %d of byte %d makes another message", bit, at)
			}
		}
	}
}

func TestSizesBeyondTheLimitAreErrors(t *testing.T) {
	_, err := Encode(nil, make([]byte, sizeMax+1))
	expect.Equal(t, "a large message fails", err != nil, true)
	for _, sizes := range [][1 + columnCount]uint64{{sizeMax + 1}, {1, sizeMax, 1}, {1, math.MaxUint64, 2}} {
		body := []byte(magic)
		for _, size := range sizes {
			body = binary.AppendUvarint(body, size)
		}
		_, err := DecodedLen(body)
		expect.Equal(t, fmt.Sprint(sizes, " are damage"), errors.Is(err, errDamaged), true)
	}
}

// FuzzBytes takes any bytes as a message, and as a body.
func FuzzBytes(f *testing.F) {
	f.Add([]byte{})
	f.Add([]byte{tagSeries, 0x80, 0}) // a length that is longer than it need be
	f.Add(scrape(9, true))
	f.Add(expect.Value(Encode(nil, scrape(9, true))))
	f.Fuzz(func(t *testing.T, b []byte) {
		checkRoundTrip(t, b)
		checkDecode(t, b)
	})
}

// FuzzColumns puts any columns into a valid frame, since the frame's checksum hides the records from FuzzBytes.
func FuzzColumns(f *testing.F) {
	h := expect.Value(readHeader(expect.Value(Encode(nil, scrape(9, true)))))
	var d decoder
	expect.NoError(f, d.decompress(h))
	c := d.columns
	f.Add(uint16(h.message), c[texts], c[refs], c[kinds], c[times], c[integers], c[floats], c[verbatim])
	e := encoders.Get().(*encoder)
	f.Fuzz(func(t *testing.T, size uint16, texts, refs, kinds, times, integers, floats, verbatim []byte) {
		e.columns = [columnCount][]byte{texts, refs, kinds, times, integers, floats, verbatim}
		checkDecode(t, expect.Value(e.compress(nil, int(size))))
	})
}

func checkDecode(t *testing.T, body []byte) {
	message, err := Decode(nil, body)
	block, blockErr := ToSnappy(nil, body)
	expect.Equal(t, "ToSnappy fails", blockErr != nil, err != nil)
	if err == nil {
		expect.Equal(t, "Snappy has the message", bytes.Equal(expect.Value(snappy.Decode(nil, block)), message), true)
		expect.Equal(t, "size", len(message), expect.Value(DecodedLen(body)))
	} else if !errors.Is(err, errDamaged) {
		t.Fatal(err)
	}
}
