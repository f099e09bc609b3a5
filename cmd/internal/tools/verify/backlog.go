package verify

import (
	"math"
	"time"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/cmd/internal/tools/compare"
)

// BacklogOf returns the periods of a group that a destination or a source still has to send.
func BacklogOf(doc *api.Document, destination, tenant, group string, now time.Time) (periods []compare.Period) {
	since := func(t time.Time) compare.Period {
		return compare.Period{From: t.UnixMilli() - compare.ShardsApart, To: math.MaxInt64}
	}
	d := DestinationIn(doc, destination)
	oldest := d.Backlog.OldestSampleAt
	if oldest.IsZero() {
		oldest = now.Add(-time.Duration(d.Backlog.OldestSeconds * float64(time.Second)))
	}
	if d.Backlog.Samples > 0 {
		periods = append(periods, since(oldest))
	}
	if o := d.Overtaken; o != nil {
		// All its series have later samples in the storage, so the margin must lie beyond the one for late shards.
		periods = append(periods, compare.Period{From: o.From.UnixMilli(), To: o.To.UnixMilli()}.Widen(2*compare.ShardsApart))
	}
	if g := GroupIn(doc, tenant, group); len(g.SendingSources(now)) > 0 && !g.NewestSampleAt.IsZero() {
		periods = append(periods, since(g.NewestSampleAt))
	}
	return periods
}

// GroupIn returns the status of a group. It is empty if the cluster does not know the group.
func GroupIn(doc *api.Document, tenant, group string) *api.GroupStatus {
	for i := range doc.Groups {
		if g := &doc.Groups[i]; g.Tenant == tenant && g.Name == group {
			return g
		}
	}
	return &api.GroupStatus{}
}

// DestinationIn returns the status of a destination. It is empty if the cluster does not know the destination.
func DestinationIn(doc *api.Document, name string) *api.DestinationStatus {
	for i := range doc.Destinations {
		if d := &doc.Destinations[i]; d.Name == name {
			return d
		}
	}
	return &api.DestinationStatus{}
}
