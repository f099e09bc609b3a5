package fetch

import (
	"errors"
	"fmt"
	"io"

	"github.com/highlander-io/highlander/verify/compare"
)

// These limit the memory that one response can take. A large site is read in pieces, which stay far below them.
const (
	jsonBytesMax   = 64 << 20  // of a whole response, or of each series in the response to a query
	resultBytesMax = 512 << 20 // of the series that are kept
	seriesMax      = 10e6      // including those that are not kept, because a caller may keep something of each
)

var errTooLarge = errors.New("the response is too large")

// limitedBody fails once jsonBytesMax have been read since the last reset.
type limitedBody struct{ io.LimitedReader }

func newLimitedBody(body io.Reader) *limitedBody {
	return &limitedBody{io.LimitedReader{R: body, N: jsonBytesMax}}
}

func (b *limitedBody) Read(p []byte) (int, error) {
	if b.N <= 0 {
		return 0, fmt.Errorf("%w: expected at most %d MiB of JSON in one piece; check the URL", errTooLarge, jsonBytesMax>>20)
	}
	return b.LimitedReader.Read(p)
}

func (b *limitedBody) reset() { b.N = jsonBytesMax }

// resultSize measures the series of one response.
type resultSize struct{ series, bytes int }

// countSeries counts one more series, and checks the limits.
func (s *resultSize) countSeries() error {
	s.series++
	return s.check()
}

func (s *resultSize) check() error {
	const remedy = "check the URL, or choose fewer series with --match"
	switch {
	case s.series > seriesMax:
		return fmt.Errorf("%w: expected at most %.0f million series; %s", errTooLarge, seriesMax/1e6, remedy)
	case s.bytes > resultBytesMax:
		return fmt.Errorf("%w: expected series that take at most %d MiB of memory; %s", errTooLarge, resultBytesMax>>20, remedy)
	}
	return nil
}

// bytesOf estimates the memory used by series. Unlike Weight, it uses the real size of their labels.
func bytesOf(list []compare.Series) (bytes int) {
	const seriesBytes, sampleBytes, histogramBytes = 160, 16, 16 * histogramWeight
	for i := range list {
		s := &list[i]
		bytes += seriesBytes + int(s.Own.ByteSize()+s.Labels.ByteSize())
		bytes += sampleBytes*(cap(s.Samples)+cap(s.NaNs)) + histogramBytes*len(s.Histograms)
	}
	return bytes
}
