package wire

import (
	"errors"
	"fmt"
	"math"
	"unsafe"
)

// Limits for the number of items in one request. A small request may have very many empty fields: each takes two bytes, and they compress
// very well. Real requests stay far below these limits: Prometheus sends some thousand series at once.
const (
	seriesMax     = 1 << 19
	symbolsMax    = 1 << 21
	identitiesMax = 1 << 14
	// identitiesPooledMax is the largest map of groups and sources that a scanner keeps for the next request.
	identitiesPooledMax = 1 << 6
	extraMax            = 1 << 19 // metadata entries and unknown fields
	// identityBytesMax is longer than any group or source name that highlander accepts. Longer names are cut.
	identityBytesMax = 1 << 9
	// detailsMax is how many rejected series of a request get an error text of their own.
	detailsMax = 100
)

// A 2.0 body has each text once, and refers to the text by a number. A destination may need 1.0, where each reference is replaced by the
// text ("written out"). So a few kilobytes can become gigabytes.
const (
	// WrittenOutMax is the largest size of all texts of a stored 2.0 body, written out.
	WrittenOutMax = 8 << 20
	// WrittenOutFactor limits the size of all texts of a request, written out: to WrittenOutMax plus this factor times the decoded size of
	// the request.
	WrittenOutFactor = 32
)

// DefaultMaxStored leaves room for the other fields of a batch in an entry of 256 KiB.
const DefaultMaxStored = 248 << 10

// Unbounded is the value of Request.MaxStored that switches off all limits. It is for bodies that were accepted before, and for bodies made
// of them.
const Unbounded = math.MaxInt32

// LimitError is returned by Scan or Parts for a request that has too many items of one kind. The whole request is rejected.
type LimitError struct {
	What  string
	Limit int
}

func (e *LimitError) Error() string {
	return fmt.Sprintf("the request has more than %d %s; send smaller ones", e.Limit, e.What)
}

// ErrNoMemory is returned by Scan when Request.Reserve returns false.
var ErrNoMemory = errors.New("wire: no memory to read the body")

func (r *Request) maxStored() int {
	if r.MaxStored > 0 {
		return r.MaxStored
	}
	return DefaultMaxStored
}

// isUnbounded says whether the body was accepted before, so that no limits hold for it.
func (r *Request) isUnbounded() bool { return r.MaxStored >= Unbounded }

// snappyOverhead is more than the number of bytes that snappy adds to a body that it cannot compress.
const snappyOverhead = 16

// decodedSizeMax returns a decoded size that certainly fits into stored bytes, however badly the body compresses.
func decodedSizeMax(stored int) int { return max(stored-snappyOverhead, 1) }

// checkSeriesSize rejects a series that is too large for an entry and cannot be cut between its samples. It also rejects a series if the
// texts of the request, written out, become too large with it.
func (s *scanner) checkSeriesSize(series *Series, c *labelCheck) {
	r := s.r
	if r.Protocol == V2 {
		series.Counts.Texts = uint64(c.bytes + c.others)
	}
	if r.isUnbounded() {
		return
	}
	if size := series.sizeWrittenOut(); size > s.rawMax {
		samples, largest := r.measureSamples(series)
		if always := size - samples; always+largest > s.rawMax {
			s.rejectSeries(series, ReasonSampleTooLong, "one sample with labels takes %d bytes, an entry has room for %d", always+largest, s.rawMax)
		} else if always > s.rawMax/2 {
			s.rejectSeries(series, ReasonLabelsTooLong, "labels, exemplars and metadata take %d bytes in each log entry that the series is split into, the limit is %d", always, s.rawMax/2)
		}
	}
	if most := WrittenOutMax + WrittenOutFactor*uint64(len(r.raw)); r.Counts.Texts+series.Counts.Texts > most {
		s.rejectSeries(series, ReasonSeriesTooLong, "up to this series, the request's strings take more than %d bytes once its symbol references are expanded; send smaller requests", most)
	}
}

// sizeWrittenOut returns the size of a body that has only this series, with its texts written out.
func (s *Series) sizeWrittenOut() int { return int(s.end-s.start) + int(s.Counts.Texts) + frameBytes }

// measureSamples returns the size of all samples and histograms of a series together, and the size of the largest.
func (r *Request) measureSamples(s *Series) (all, largest int) {
	f := r.fieldsOf(s)
	for f.next() {
		if r.Protocol.seriesField(f.num).isSample() {
			all, largest = all+f.end-f.head, max(largest, f.end-f.head)
		}
	}
	return all, largest
}

// roomMin is the smallest capacity of a list that has elements.
const roomMin = 64

// makeRoomInList makes room for n more elements in a list. It reserves the memory for them, and returns an error if the list would exceed
// the limit.
func makeRoomInList[T any](r *Request, list *[]T, n int, what string, limit int) error {
	if len(*list)+n <= cap(*list) {
		return nil
	}
	return growList(r, list, len(*list)+n, what, limit)
}

func growList[T any](r *Request, list *[]T, need int, what string, limit int) error {
	if r.isUnbounded() {
		limit = math.MaxInt
	}
	if need > limit {
		return &LimitError{what, limit}
	}
	size := min(max(need, 2*cap(*list), roomMin), limit)
	if r.Reserve != nil && !r.Reserve(int64(size-cap(*list))*int64(unsafe.Sizeof(*new(T)))) {
		return ErrNoMemory
	}
	*list = append(make([]T, 0, size), *list...)
	return nil
}

// scratchMin is the memory for reading one histogram or exemplar that a Request may use without reserving it.
const scratchMin = 16 << 10

// reserveReadMemory reserves the memory for reading one histogram or exemplar, if it needs more than all before.
func (s *scanner) reserveReadMemory(bytes int) error {
	if bytes > max(s.readable, scratchMin) {
		if s.r.Reserve != nil && !s.r.Reserve(int64(bytes-s.readable)) {
			return ErrNoMemory
		}
		s.readable = bytes
	}
	return nil
}

// Memory returns the approximate size of the buffers of the Request.
func (r *Request) Memory() int {
	return memoryOf(r.Series) + memoryOf(r.Identities) + memoryOf(r.replicas) + memoryOf(r.symbols) + memoryOf(r.refs) + memoryOf(r.extra) +
		memoryOf(r.cutoffs) + memoryOf(r.kept) + memoryOf(r.fragments) + cap(r.hasher.text) + memoryOf(r.scanner.labels) + r.scanner.readable + r.writer.memory()
}

func memoryOf[T any](list []T) int { return cap(list) * int(unsafe.Sizeof(*new(T))) }

// FreeLargeBuffers frees the buffers of the Request if they take more than the given number of bytes. The Request is then empty, as after
// Reset.
func (r *Request) FreeLargeBuffers(most int) {
	if r.Memory() > most {
		*r = Request{MaxStored: r.MaxStored, MaxParts: r.MaxParts, Reserve: r.Reserve}
	}
}

// Need estimates the memory that is needed for the results of Scan, and for Parts to divide and encode the body.
func (r *Request) Need() int64 {
	const (
		perSeries = int64(unsafe.Sizeof(Series{})+unsafe.Sizeof(fragment{})+unsafe.Sizeof(cutoff{})) + 16 // 16 bytes for the series in lists of indices and hashes
		perSymbol = int64(unsafe.Sizeof(symbol{})) + 8
		perExtra  = int64(unsafe.Sizeof(extra{}))
	)
	written := min(len(r.symbols), len(r.refs)) // a symbol that no series refers to is not written
	return int64(len(r.Series))*perSeries + int64(len(r.symbols))*perSymbol + int64(written)*indexBytes + int64(len(r.extra))*perExtra + int64(len(r.refs))*4
}
