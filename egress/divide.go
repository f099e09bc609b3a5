package egress

import (
	"bytes"
	"cmp"
	"fmt"

	"github.com/highlander-io/highlander/fsm/wire"
)

const (
	// grownMax is the size of the largest buffer that is kept for the next stretch of the log. Larger buffers are freed.
	grownMax = 32 << 20
	// chunkBytes is how many bytes are compressed at a time. They fit into the processor's cache. Snappy would find no repetitions over a
	// longer distance.
	chunkBytes = 64 << 10
)

// divideTenantPart divides the series of one tenant among up to 2^n requests. It makes more requests if one of them becomes too large.
func (b *builder) divideTenantPart(tp *tenantPart, n int) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	defer b.freeLargeBuffers()
	for most := n + 3; ; n++ { // hashes do not spread series evenly, so one request may be too large
		if fits, err := b.buildShards(tp, n); err != nil || fits || n == most {
			return err
		}
	}
}

// freeLargeBuffers frees buffers that are larger than grownMax.
func (b *builder) freeLargeBuffers() {
	b.raw, b.out, b.packed = freeIfLarge(b.raw), freeIfLarge(b.out), freeIfLarge(b.packed)
	b.req.FreeLargeBuffers(grownMax)
}

func freeIfLarge(b []byte) []byte {
	if cap(b) > grownMax {
		return nil
	}
	return b
}

// shard is one of the requests among which series are divided, while it is built.
type shard struct {
	request
	chunk  []byte   // series of remote write 1.0 that are not compressed yet
	picks  []int32  // series of remote write 2.0 of the present batch
	bodies [][]byte // compressed parts of the request
	bytes  int64    // decoded size of the request

	hash    uint64 // hash of the first series in the request
	several bool   // the request has more than one series
}

// buildShards makes up to 2^n requests for each protocol in a tenant's part. fits is false if a request is too large and can be divided
// further.
func (b *builder) buildShards(tp *tenantPart, n int) (fits bool, err error) {
	tp.discardRequests()
	fitsV1, errV1 := b.buildShardsForProtocol(tp, n, wire.V1)
	fitsV2, errV2 := b.buildShardsForProtocol(tp, n, wire.V2)
	return fitsV1 && fitsV2, cmp.Or(errV1, errV2)
}

// buildShardsForProtocol reads the batches for one protocol. It puts their series into up to 2^n requests by the first bits of their
// hashes. The series that are sent apart get as many requests of their own. The withheld series go into one last request, which is not
// sent.
//
// A batch that cannot be decoded, or not be written in the destination's protocol, is dropped and counted. Another attempt would fail as
// well, and the other batches should not wait.
func (b *builder) buildShardsForProtocol(tp *tenantPart, n int, to wire.Protocol) (fits bool, err error) {
	shards := make([]shard, 2<<n+1)
	for len(b.chunks) < len(shards) {
		b.chunks = append(b.chunks, nil)
	}
	for k := range shards {
		shards[k].request, shards[k].chunk = request{tenant: tp, protocol: to, hasKnownRefused: k >= 1<<n}, b.chunks[k][:0]
	}
	for i := range tp.batches {
		from := &tp.batches[i]
		if tp.stretch.protocols[from.Group] != to {
			continue
		}
		samples := from.Counts.Samples()
		dropped, err := b.readBatch(from, to)
		if found := b.req.Counts.Samples() + dropped.countOutcomes(); err == nil && found > samples {
			err = fmt.Errorf("%d samples were found, the header says %d", found, samples)
		}
		if err != nil {
			b.logUnsendable(from, err)
			tp.tally.dropSamples(DroppedUnsendable, samples)
			continue
		}
		dropped.dropSamples(DroppedInvalid, samples-b.req.Counts.Samples()-dropped.countOutcomes())
		b.distributeSeries(tp, from, shards, n, &dropped)
		tp.tally.addTally(&dropped)
		for k := range shards {
			if err := shards[k].compressBatch(b, k == 0); err != nil {
				return false, err
			}
		}
	}
	fits = true
	for k := range shards {
		s := &shards[k]
		s.compressChunk(b)
		if s.body, err = joinBodies(to, s.bodies); err != nil {
			return false, err
		}
		b.chunks[k], s.bodies = freeIfLarge(s.chunk), nil
		switch {
		case len(s.body) == 0:
		case k == len(shards)-1:
			tp.known = append(tp.known, &s.request)
		default:
			tp.requests = append(tp.requests, &s.request)
			fits = fits && (!s.several || s.samples <= uint64(tp.stretch.limits.samples) && (s.bytes <= b.target.Queue.MaxBytesPerSend || len(s.batches) == 1))
		}
	}
	return fits, nil
}

// logUnsendable logs that a batch is dropped. This cannot happen to batches that this version of highlander has accepted.
func (b *builder) logUnsendable(from *batch, err error) {
	b.logger.Error("a batch cannot be decoded or converted for this destination; its samples are dropped", "index", from.index, "samples", from.Counts.Samples(), "err", err)
}

// readBatch decodes a batch into b.req, relabels it, and converts it to the destination's protocol.
func (b *builder) readBatch(from *batch, to wire.Protocol) (dropped tally, err error) {
	if b.raw, err = wire.Decompress(b.raw, from.Body, decodedMax); err != nil {
		return dropped, err
	}
	raw := b.raw
	if b.rules != nil {
		if err := b.scanSeries(raw, from.Protocol); err != nil {
			return dropped, err
		}
		gone := uint64(0)
		if raw, gone, err = b.req.Relabel(b.out[:0], b.rules.applyRules); err != nil {
			return dropped, err
		}
		dropped.dropSamples(DroppedRelabel, gone)
		b.out = raw
	}
	if to != from.Protocol {
		if raw, err = wire.ToV1(nil, raw); err != nil {
			return dropped, err
		}
	}
	if to == wire.V1 && b.rules == nil { // the batch was checked when it was accepted, and nothing has changed it
		return dropped, b.req.Index(raw)
	}
	if err := b.scanSeries(raw, to); err != nil || to == wire.V1 || b.req.Counts.Exemplars == 0 {
		return dropped, err
	}
	return dropped, b.scanSeries(b.req.JoinExemplars(nil), to)
}

// forEachSeries calls fn for each good series of a batch as it is to be sent. It does nothing for a batch that cannot be sent.
func (b *builder) forEachSeries(from *batch, fn func(req *wire.Request, series int)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, err := b.readBatch(from, min(from.Protocol, b.protocol())); err != nil {
		return
	}
	for i := range b.req.Series {
		if b.req.Series[i].Reason == "" {
			fn(&b.req, i)
		}
	}
}

func (b *builder) scanSeries(raw []byte, p wire.Protocol) error {
	b.req.Reset()
	b.req.MaxStored = wire.Unbounded
	if len(raw) == 0 {
		return nil
	}
	return b.req.Scan(raw, p, wire.Labels{})
}

// distributeSeries adds each series of b.req to a shard, unless the series is too old.
func (b *builder) distributeSeries(tp *tenantPart, from *batch, shards []shard, n int, dropped *tally) {
	oldest := b.oldestAllowedTime()
	causeOf := b.refused.lockSeries(tp.name)
	defer b.refused.unlockSeries()
	for i := range b.req.Series {
		series := &b.req.Series[i]
		if series.Reason != "" {
			continue
		}
		samples := series.Counts.Samples()
		if samples > 0 && series.Counts.MaxTime < oldest {
			dropped.dropSamples(DroppedTooOld, samples)
			continue
		}
		hash := b.req.WrittenHash(i)
		k := hash >> 1 >> (63 - n)
		if c := causeOf(hash); c != nil && c.isSentApart {
			k += 1 << n
		} else if c != nil {
			k = 2 << n
		}
		shards[k].addSeries(&b.req, i, hash, from)
	}
}

// addSeries adds a series of a batch to the request.
func (s *shard) addSeries(req *wire.Request, i int, hash uint64, from *batch) {
	if s.protocol == wire.V1 {
		s.chunk = req.AppendSeries(s.chunk, i)
	} else {
		s.picks = append(s.picks, int32(i))
	}
	if len(s.batches) == 0 {
		s.hash = hash
	}
	s.several = s.several || hash != s.hash
	s.countSeriesOf(from)
	s.samples += req.Series[i].Counts.Samples()
	s.bytes += int64(req.Size(i))
}

// compressBatch adds the series of the last batch to the request, before the next batch is read. The first shard also gets the fields of
// the batch that are not series, like metadata.
func (s *shard) compressBatch(b *builder, first bool) error {
	if s.protocol == wire.V1 {
		if first {
			s.chunk = b.req.AppendOthers(s.chunk)
		}
		if len(s.chunk) >= chunkBytes {
			s.compressChunk(b)
		}
		return nil
	}
	if len(s.picks) == 0 {
		return nil
	}
	parts, err := b.req.Parts(s.picks, first, wire.Unbounded)
	for _, part := range parts {
		s.bodies = append(s.bodies, part.Body)
	}
	s.picks = s.picks[:0]
	return err
}

// compressChunk compresses the series of remote write 1.0 that wait. It copies the result out of a much larger buffer.
func (s *shard) compressChunk(b *builder) {
	if len(s.chunk) > 0 {
		b.packed = wire.Compress(b.packed, s.chunk)
		s.bodies, s.chunk = append(s.bodies, bytes.Clone(b.packed)), s.chunk[:0]
	}
}

// decodeRequest decodes a request. Damage in a joined body may show only here: then the batches are decoded one by one, and the good ones
// are joined again.
func (b *builder) decodeRequest(r *request) error {
	err := r.decodeBody()
	if err == nil || !r.joined {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	defer b.freeLargeBuffers()
	tp := r.tenant
	if _, err := b.buildShards(tp, 0); err != nil {
		return err
	}
	*r = request{tenant: tp, protocol: r.protocol}
	if len(tp.requests) > 0 {
		*r = *tp.requests[0]
	}
	tp.requests = []*request{r}
	return r.decodeBody()
}

// decodedSize returns the decoded size of a batch in the protocol of the destination. In 1.0 each series has its own labels, so a small 2.0
// body may become a large one.
func (b *builder) decodedSize(from *batch) (int64, error) {
	decoded, err := wire.DecodedLen(from.Body)
	if from.Protocol > b.protocol() {
		decoded += int(from.Counts.Texts)
	}
	return int64(decoded), err
}
