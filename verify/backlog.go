package verify

import (
	"context"
	"math"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// Backlog tracks what a destination and the sources still have to send.
//
// A single live series with old timestamps makes every backlog look hours old. But once everything that
// was in the log at some moment has been delivered, the backlog contains nothing from the time that the
// sources had already sent by then.
type Backlog struct {
	Destination string
	ReadStatus  func(context.Context) (*api.Document, error)
	Now         func() time.Time
	Tick        time.Duration // sets the pace of polling

	// delivered is a status whose backlog has since been delivered. awaited is the status whose backlog is being
	// watched for delivery.
	latest, awaited, delivered *api.Document
	latestAt, awaitedAt        time.Time
}

// Update reads the cluster's status for PeriodsOf. If the destination's backlog seems to overlap p, it polls for a few
// seconds, because a single series with old timestamps can make a backlog look old. It stops as soon as an earlier
// backlog is known to be delivered (b.delivered): PeriodsOf can then rule out the time before that status.
func (b *Backlog) Update(ctx context.Context, p compare.Period) error {
	const polls = 8
	for range polls {
		doc, err := b.ReadStatus(ctx)
		if err != nil {
			return err
		}
		b.observe(doc)
		if b.delivered != nil || DestinationIn(doc, b.Destination).State == "paused" || !since(b.oldestSample()).Overlaps(p) {
			return nil
		}
		if err := fetch.Pause(ctx, b.Tick/4); err != nil {
			return err
		}
	}
	return nil
}

// observe records a new status, and tracks which earlier backlog is known to be delivered. b.awaited is an earlier
// status whose backlog is being watched. That backlog has been delivered once the oldest waiting entry is newer than
// b.awaited. b.awaited then becomes b.delivered, and doc is watched next. If doc has no backlog, doc itself counts as
// delivered.
func (b *Backlog) observe(doc *api.Document) {
	b.latest = doc
	b.latestAt = b.Now()
	d := DestinationIn(doc, b.Destination)
	const statusAge = 1 // second
	isAllNewer := !doc.Stale && d.Backlog.OldestSeconds > 0 && d.Backlog.OldestSeconds+statusAge < b.latestAt.Sub(b.awaitedAt).Seconds()
	switch {
	case d.Backlog.Samples == 0:
		b.delivered = doc
	case d.Replay != nil: // it sends old samples, whatever the sources have passed
		b.delivered = nil
	case isAllNewer || b.awaited == nil:
		b.delivered = b.awaited
	default:
		return
	}
	b.awaited = doc
	b.awaitedAt = b.latestAt
}

// oldestSample returns the oldest timestamp in the next batch that the destination sends. If the status has none, it
// returns the time at which the backlog's oldest entry arrived.
func (b *Backlog) oldestSample() time.Time {
	backlog := DestinationIn(b.latest, b.Destination).Backlog
	if backlog.OldestSampleAt.IsZero() {
		return b.latestAt.Add(-time.Duration(backlog.OldestSeconds * float64(time.Second)))
	}
	return backlog.OldestSampleAt
}

// since returns the endless period from shortly before t. It starts early because a source's other shards may lag
// behind t.
func since(t time.Time) compare.Period {
	return compare.Period{From: t.UnixMilli() - compare.ShardsApart, To: math.MaxInt64}
}

// PeriodsOf returns the periods of a group whose samples were in transit at the last Update. These are the
// destination's backlog, the part of it that newer samples have overtaken (with newest_first), and the time after the
// group's newest sample if a source is still sending. A hole in them may still fill without a refill.
func (b *Backlog) PeriodsOf(tenant, group string) (periods []compare.Period) {
	d := DestinationIn(b.latest, b.Destination)
	if waiting, exists := b.undelivered(tenant, group); exists {
		periods = append(periods, waiting)
	}
	if o := d.Overtaken; o != nil {
		// All series of an overtaken period have later samples in the storage, so the margin must be larger than the
		// one for late shards.
		periods = append(periods, compare.Period{From: o.From.UnixMilli(), To: o.To.UnixMilli()}.Widen(2*compare.ShardsApart))
	}
	if g := GroupIn(b.latest, tenant, group); len(g.SendingSources(b.latestAt)) > 0 && !g.NewestSampleAt.IsZero() {
		periods = append(periods, since(g.NewestSampleAt))
	}
	return periods
}

// undelivered returns the period of a group's samples in the destination's backlog.
func (b *Backlog) undelivered(tenant, group string) (waiting compare.Period, exists bool) {
	waiting = since(b.oldestSample())
	if b.delivered != nil {
		waiting.From = max(waiting.From, since(GroupIn(b.delivered, tenant, group).NewestSampleAt).From)
	}
	return waiting, DestinationIn(b.latest, b.Destination).Backlog.Samples > 0
}

// IsStalled reports whether the destination has a backlog that it is not delivering.
func (b *Backlog) IsStalled() bool {
	d := DestinationIn(b.latest, b.Destination)
	return d.Backlog.Samples > 0 && d.State != "up"
}

// DeadlineText returns a clause that follows the destination's name if it delays samples on purpose, or "".
func (b *Backlog) DeadlineText() string {
	if seconds := DestinationIn(b.latest, b.Destination).DeadlineSeconds; seconds > 0 {
		return ", whose batch_send_deadline delays them by up to " + humanize.Seconds(seconds)
	}
	return ""
}

// SentTo returns the time of a group's newest sample at the last Update, or 0.
func (b *Backlog) SentTo(tenant, group string) int64 {
	return max(GroupIn(b.latest, tenant, group).NewestSampleAt.UnixMilli(), 0)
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
