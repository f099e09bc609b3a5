package fetch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/highlander-io/highlander/verify/compare"
)

// These match the errors with which storages refuse a query that is too large, or that took too long.
var (
	limitText   = regexp.MustCompile(`(?i)limit|too many|too long|too large|exceed|-search\.max`)
	timeoutText = regexp.MustCompile(`(?i)timed out|timeout|deadline`)
)

// IsLimit reports whether a storage has refused a query that it might answer in parts. Storages have no common status
// for that, so it mostly goes by the text of the response.
func IsLimit(err error) bool {
	var refused *statusError
	if !errors.As(err, &refused) {
		return false
	}
	switch refused.status {
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusTooManyRequests:
		return false
	case http.StatusRequestEntityTooLarge:
		return true
	}
	if strings.Contains(refused.text, "maxConcurrentRequests") { // the 503 of a busy VictoriaMetrics
		return false
	}
	return limitText.MatchString(refused.text) || timeoutText.MatchString(refused.text)
}

// bound is the largest query size that a storage is expected to accept. The storage's limit may be on samples or
// memory, which the next series may not reach, so the bound grows again while queries succeed.
type bound struct{ size atomic.Int64 } // zero means no bound

// isExceededBy reports whether a query of this size, in series or milliseconds, should be divided before it is sent.
// Nothing exceeds the bound until the storage has refused a query.
func (b *bound) isExceededBy(size int64) bool {
	limit := b.size.Load()
	return limit > 0 && size > limit
}

// recordRefusal lowers the bound to half the size of a query that the storage has refused.
func (b *bound) recordRefusal(size int64) { b.size.Store((size + 1) / 2) }

// recordSuccess raises the bound by an eighth after a query of at least half the bound. Smaller queries say nothing
// about the limit.
func (b *bound) recordSuccess(size int64) {
	if limit := b.size.Load(); limit > 0 && 2*size >= limit {
		b.size.Store(limit + limit/8 + 1)
	}
}

// lengthMin is the period, in milliseconds, below which a query is not divided.
const lengthMin = 5 * 60 * 1000

// divide runs a query, split into as many parts as the storage's limits require, and adds the results to found. It
// halves a refused query by series, or by time if it has one series or the error is about the time range. It remembers
// the refused size, so that later queries are divided before they are sent.
func (s *Storage) divide(ctx context.Context, q Query, found *collection) error {
	count, length := int64(len(q.Series)), q.Period.Length()
	switch {
	case count == 0:
		return nil
	case s.lengthMax.isExceededBy(length):
		return s.divideTime(ctx, q, found)
	case s.seriesMax.isExceededBy(count):
		return s.divideSeries(ctx, q, found)
	}
	part, err := s.queryOnce(ctx, q)
	isTimeout := IsLimit(err) && timeoutText.MatchString(err.Error())
	if isTimeout || errors.Is(err, errCutOff) { // a single failure may be transient rather than a limit
		part, err = s.queryOnce(ctx, q)
	}
	if err == nil {
		s.lengthMax.recordSuccess(length)
		s.seriesMax.recordSuccess(count)
		found.add(part)
	}
	if !IsLimit(err) {
		return err
	}
	needsLessTime := count == 1 || strings.Contains(err.Error(), "time range")
	switch {
	case needsLessTime && length >= 2*lengthMin:
		s.lengthMax.recordRefusal(length)
		return s.divideTime(ctx, q, found)
	case count > 1:
		s.seriesMax.recordRefusal(count)
		return s.divideSeries(ctx, q, found)
	}
	return err
}

// divideTime runs q as two queries, one for each half of its period, and adds the results to found. Each half may be
// divided further.
func (s *Storage) divideTime(ctx context.Context, q Query, found *collection) error {
	first, second := q, q
	first.Period.To = (q.Period.From + q.Period.To) / 2
	second.Period.From = first.Period.To
	if err := s.divide(ctx, first, found); err != nil {
		return err
	}
	return s.divide(ctx, second, found)
}

// divideSeries runs q as two queries, one for each half of its series, and adds the results to found. Each half may be
// divided further.
func (s *Storage) divideSeries(ctx context.Context, q Query, found *collection) error {
	q.IsNarrow = true // the halves of one metric would have the same selector
	for half := range slices.Chunk(q.Series, (len(q.Series)+1)/2) {
		q.Series = half
		if err := s.divide(ctx, q, found); err != nil {
			return err
		}
	}
	return nil
}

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
