package payload

import (
	"time"

	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/internal/wire"
)

const (
	// metadataInterval is how often Prometheus sends metadata in remote write 1.0. Cortex forgets it after ten minutes.
	metadataInterval = time.Minute
	// rememberedInterval is how often a storage that remembers metadata gets it. With a scrape every 30 s, once a
	// minute would save only half of the repeats. VictoriaMetrics forgets it after an hour.
	rememberedInterval = 10 * time.Minute
	// metadataMax bounds the entries that are remembered. Further ones go with every request.
	metadataMax = 100_000
	// metadataField is the number of the field `metadata` in a request of remote write 1.0.
	metadataField = 3
)

// ResendMetadata follows a failed request, whose metadata may be given up, or whose storage may have restarted. The next
// batches keep their metadata if the storage otherwise gets it only rarely.
func (f *Filter) ResendMetadata() { f.resends.Add(1) }

// hasNeedlessMetadata reports whether a remote write 1.0 batch has metadata that the storage may remember. vmagent
// repeats it beside the samples of every scrape. Prometheus sends it separately and only once a minute, which is kept,
// so that a storage that has restarted soon has it again.
func (f *Filter) hasNeedlessMetadata(b *backlog.Batch) bool {
	return b.Protocol == wire.V1 && b.Counts.Metadata > 0 && b.Counts.Samples() > 0 && f.Allowed().RemembersMetadata
}

// sentMetadata removes repeated metadata from bodies converted from remote write 2.0, where every series carries its
// own, and from all bodies for a storage that remembers it.
type sentMetadata struct {
	filter  *Filter
	period  int64
	resends uint64
	// carriers has the batch that carries each entry in this period, by a hash of the tenant and the entry. A batch that is
	// decoded again keeps its entries.
	carriers map[uint64]uint64
}

// removeRepeats removes from raw, the decoded body of b, the metadata entries that another batch of the same period
// already carries. It works in place.
func (s *sentMetadata) removeRepeats(b *backlog.Batch, raw []byte) []byte {
	period, resends := b.Time/metadataInterval.Milliseconds(), s.resends
	if s.filter.Allowed().RemembersMetadata {
		period, resends = b.Time/rememberedInterval.Milliseconds(), s.filter.resends.Load()
	}
	if period != s.period || resends != s.resends || s.carriers == nil {
		s.period = period
		s.resends = resends
		s.carriers = map[uint64]uint64{}
	}
	tenant := xxh3.HashString(b.Group.Tenant)
	kept := raw[:0]
	for len(raw) > 0 {
		number, _, size := protowire.ConsumeField(raw)
		if size < 0 {
			break // the scan that follows reports it
		}
		if number != metadataField || s.carrierOf(xxh3.HashSeed(raw[:size], tenant), b.Index) == b.Index {
			kept = append(kept, raw[:size]...)
		}
		raw = raw[size:]
	}
	return append(kept, raw...)
}

// carrierOf returns the log index of the batch that sends a metadata entry in the current period; all other batches
// omit it. entry is the entry's hash. If no batch sends it yet, the batch with the index candidate does.
func (s *sentMetadata) carrierOf(entry, candidate uint64) uint64 {
	if carrier, isKnown := s.carriers[entry]; isKnown {
		return carrier
	}
	if len(s.carriers) < metadataMax {
		s.carriers[entry] = candidate
	}
	return candidate
}
