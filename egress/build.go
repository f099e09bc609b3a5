package egress

import (
	"fmt"
	"math/bits"
	"slices"
	"sync"

	"github.com/highlander-io/highlander/fsm/wire"
)

// builder makes the requests that carry a stretch of the log.
type builder struct {
	*delivery

	mu     sync.Mutex // readStretches and deliverStretches both build requests
	rules  *relabeller
	raw    []byte
	out    []byte
	packed []byte
	req    wire.Request
	chunks [][]byte // reused memory for the uncompressed series of each shard
}

// buildRequests makes the requests for a stretch of the log. Requests that it made for the present set of refused series stay. In the
// common case it joins a tenant's bodies and never decodes them. Otherwise it divides the tenant's series among several requests.
func (b *builder) buildRequests(s *stretch) error {
	version := b.refused.version()
	for _, tp := range s.byTenant {
		if tp.version == version || len(tp.batches) == 0 { // its requests are made already, or it needs none
			continue
		}
		if !b.apart && b.hasCursor(tp.name) { // the tenant is left out of this stretch
			continue
		}
		tp.discardRequests()
		tp.version = version
		n := b.countShardBits(tp)
		if n == 0 && !b.needsDecoding(tp) && tp.joinBatches() {
			continue
		}
		if err := b.divideTenantPart(tp, n); err != nil {
			return fmt.Errorf("entries %d to %d: %w", s.after+1, s.to, err)
		}
	}
	return nil
}

// countShardBits returns n, so that a tenant's part fits into 2^n requests. In the common case n is 0.
func (b *builder) countShardBits(tp *tenantPart) int {
	limits, samples, bytesMax := tp.stretch.limits, tp.backlog.Samples, b.target.Queue.MaxBytesPerSend
	if samples <= uint64(limits.samples/limits.requests) && (tp.decoded <= bytesMax || len(tp.batches) == 1) {
		return 0
	}
	forPace := bits.Len(uint(limits.requests - 1))
	forSamples := bits.Len64(samples / uint64(limits.samples+1))
	forBytes := bits.Len64(uint64(tp.decoded / (bytesMax + 1)))
	return max(forPace, forSamples, forBytes)
}

// joinBatches makes one request of all batches, without decoding them. It returns false if a body is damaged.
func (tp *tenantPart) joinBatches() bool {
	bodies, parts := make([][]byte, len(tp.batches)), make([]batchPart, len(tp.batches))
	for i := range tp.batches {
		from := &tp.batches[i]
		bodies[i], parts[i] = from.Body, batchPart{from, int(from.Counts.Series)}
	}
	protocol := tp.batches[0].Protocol
	body, err := joinBodies(protocol, bodies)
	if err != nil {
		return false
	}
	tp.requests = []*request{{tenant: tp, protocol: protocol, body: body, samples: tp.backlog.Samples, batches: parts, joined: true}}
	return true
}

// needsDecoding says whether a tenant's batches must be decoded before they are sent. In remote write 2.0, exemplars may be in a series
// without samples: they are joined with the series that has the samples.
func (b *builder) needsDecoding(tp *tenantPart) bool {
	to := min(tp.batches[0].Protocol, b.protocol())
	mustConvert := func(from batch) bool { return from.Protocol != to || to == wire.V2 && from.Counts.Exemplars > 0 }
	return b.rules != nil || b.refused.hasTenant(tp.name) || tp.hasBatchOlderThan(b.oldestAllowedTime()) ||
		slices.ContainsFunc(tp.batches, mustConvert)
}

// joinBodies makes one request body of the stored bodies of several batches.
func joinBodies(p wire.Protocol, list [][]byte) ([]byte, error) {
	switch {
	case len(list) == 0:
		return nil, nil
	case len(list) == 1:
		return list[0], nil
	case p == wire.V1:
		return wire.MergeV1(nil, list...)
	}
	return wire.MergeV2(nil, list...)
}
