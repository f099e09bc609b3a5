package payload

import (
	"time"

	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/highlander-io/highlander/egress/backlog"
)

const (
	// metadataInterval is how often Prometheus sends metadata in remote write 1.0. Cortex forgets it after ten minutes.
	metadataInterval = time.Minute
	// metadataMax bounds the entries that are remembered. Further ones go with every request.
	metadataMax = 100_000
	// metadataField is the number of the field `metadata` in a request of remote write 1.0.
	metadataField = 3
)

// sentMetadata removes repeated metadata from bodies converted from remote write 2.0, where every series carries its
// own.
type sentMetadata struct {
	period int64
	// carriers has the batch that carries each entry in this period, by a hash of the tenant and the entry. A batch that is
	// decoded again keeps its entries.
	carriers map[uint64]uint64
}

// removeRepeats removes from raw, the decoded body of b, the metadata entries that another batch of the same minute
// already carries. It works in place.
func (s *sentMetadata) removeRepeats(b *backlog.Batch, raw []byte) []byte {
	if period := b.Time / metadataInterval.Milliseconds(); period != s.period || s.carriers == nil {
		s.period = period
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

// carrierOf returns the log index of the batch that sends a metadata entry in the current minute; all other batches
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
