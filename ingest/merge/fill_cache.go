package merge

import (
	"fmt"
	"math"
	"slices"
	"sync/atomic"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/internal/wire"
)

// Two servers divide their series among shards differently. With 50 shards on each, the fills before one request of the
// current source come from hundreds of buffered requests, and each buffered request supplies fills for hundreds of the
// current source's requests. Keeping them decoded would take gigabytes. So a request that supplies a few fills is cut
// into small compressed slices, and a later fill decodes only its slice.

const (
	seriesPerSlice = 16
	// A request is not sliced while it supplies at least 1/wholeShare of its series at once, because decoding the whole
	// request is then cheaper. For one sample per series, that can happen at most wholeShare times.
	wholeShare = 4
	// cacheShare is the size of the caches of all groups, as a divisor of Deps.FillBytes.
	cacheShare = 2
)

// fillCache has the sliced requests of one group. The group's lock guards it.
type fillCache struct {
	used     *atomic.Int64 // bytes, of all groups
	requests map[fill.Holder]*slicedRequest

	// Buffers that are reused for each slice.
	scan wire.Request
	raw  []byte
}

// slicedRequest has the series of a request that have samples.
type slicedRequest struct {
	protocol wire.Protocol
	series   []int32 // their indices in the request
	data     []byte  // the slices, each a stored body; nil if the request is not sliced
	ends     []int32 // where each slice ends in data
}

// bytes returns the memory that a cached request takes: its compressed slices, and its two lists of 4-byte integers.
func (r *slicedRequest) bytes() int64 { return int64(cap(r.data) + 4*(cap(r.series)+cap(r.ends))) }

// find returns the cached slices of the request that key identifies. It returns nil if the request has not been cut
// into slices, and so must be decoded whole.
func (c *fillCache) find(key fill.Holder) *slicedRequest {
	if r := c.requests[key]; r != nil && r.data != nil {
		return r
	}
	return nil
}

// add slices a request that was decoded for a number of fills, if these are only a small part of it and there is room.
// It must be called before any sample is dropped from scan. limit is the size in bytes that the caches of all groups
// may reach. If slicing fails, it is not tried again.
func (c *fillCache) add(key fill.Holder, scan *wire.Request, fills int, limit int64) {
	if c.requests[key] != nil || fills*wholeShare >= len(scan.Series) || c.used.Load() >= limit {
		return
	}
	if c.requests == nil {
		c.requests = map[fill.Holder]*slicedRequest{}
	}
	r := &slicedRequest{protocol: scan.Protocol}
	c.requests[key] = r
	if isSliced := r.slice(scan); isSliced {
		c.used.Add(r.bytes())
	}
}

// slice encodes the valid series of a request in compressed slices of seriesPerSlice series each, and reports whether
// it succeeded. r.data then has the slices one after another, r.ends has where each ends, and r.series has the index in
// the request of each series. It fails if the series of a slice are too large for one log entry.
func (r *slicedRequest) slice(scan *wire.Request) bool {
	series := make([]int32, 0, len(scan.Series))
	for i := range scan.Series {
		if s := &scan.Series[i]; s.Reason == "" && s.Counts.Samples() > 0 {
			series = append(series, int32(i))
		}
	}
	var bodies [][]byte
	var ends []int32
	size := 0
	for pick := range slices.Chunk(series, seriesPerSlice) {
		parts, err := scan.Parts(pick, false, fsm.MaxBodyBytes)
		if err != nil || len(parts) != 1 || int(parts[0].Counts.Series) != len(pick) {
			return false
		}
		size += len(parts[0].Body)
		bodies = append(bodies, parts[0].Body)
		ends = append(ends, int32(size))
	}
	r.series = series
	r.data = slices.Concat(bodies...)
	r.ends = ends
	return true
}

// forEachSlice decodes each slice that contains samples from list, and calls use with the slice and those samples. It
// changes their Series field to an index into the slice. list must be sorted by series.
func (c *fillCache) forEachSlice(r *slicedRequest, list []fill.Fill, use func(*wire.Request, []fill.Fill) error) error {
	for len(list) > 0 {
		first, _ := slices.BinarySearch(r.series, int32(list[0].Series))
		slice := first / seriesPerSlice
		series := r.series[slice*seriesPerSlice : min(len(r.series), (slice+1)*seriesPerSlice)]
		n := 0
		for ; n < len(list); n++ {
			at := slices.Index(series, int32(list[n].Series))
			if at < 0 {
				break
			}
			list[n].Series = at
		}
		if n == 0 {
			return fmt.Errorf("series %d of a buffered request has no sample to fill", list[0].Series)
		}
		if err := c.decodeSlice(r, slice); err != nil {
			return fmt.Errorf("read a slice of a buffered request: %w", err)
		}
		if err := use(&c.scan, list[:n]); err != nil {
			return err
		}
		list = list[n:]
	}
	return nil
}

// decodeSlice decodes the slice with the given number into c.scan, which is valid until the next call.
func (c *fillCache) decodeSlice(r *slicedRequest, slice int) (err error) {
	var start int32
	if slice > 0 {
		start = r.ends[slice-1]
	}
	if c.raw, err = wire.Decompress(c.raw, r.data[start:r.ends[slice]], math.MaxInt32); err != nil {
		return err
	}
	c.scan.MaxStored = wire.Unbounded
	if r.protocol == wire.V1 {
		return c.scan.Index(c.raw) // the series were validated before they were sliced
	}
	return c.scan.Scan(c.raw, r.protocol, wire.Labels{})
}

// keepOnlyHeld forgets the requests of which a table holds no sample any more. If t is nil, it forgets all requests. No
// further fill can come from such a request, so its memory goes back to the budget that all groups share.
func (c *fillCache) keepOnlyHeld(t *fill.Table) {
	if len(c.requests) == 0 {
		return
	}
	kept := map[fill.Holder]*slicedRequest{}
	if t != nil {
		for key := range t.Holders() {
			if r := c.requests[key]; r != nil {
				kept[key] = r
				delete(c.requests, key)
			}
		}
	}
	for _, r := range c.requests {
		c.used.Add(-r.bytes())
	}
	*c = fillCache{used: c.used, requests: kept}
}
