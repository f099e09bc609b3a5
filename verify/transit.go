package verify

import (
	"context"
	"errors"
	"math"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/api/apiclient"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
	"github.com/highlander-io/highlander/verify/replicas"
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

// DescribeGroup converts the status of a group for package replicas.
func DescribeGroup(g *api.GroupStatus, now time.Time) replicas.KnownGroup {
	hasHadReplicas := g.Standby.Requests > 0 || g.Epoch > 1
	known := replicas.KnownGroup{Sending: g.SendingSources(now)}
	standbyRequests := uint64(0)
	for i := range g.Sources {
		source := &g.Sources[i]
		standbyRequests += source.StandbyRequests
		if source.IsSilent(now) {
			known.Silent = append(known.Silent, source.Name)
		}
	}
	known.HasForgottenReplica = hasHadReplicas && (g.ForgottenSamples > 0 || g.Standby.Requests > standbyRequests)
	return known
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

// Buffer says where delivered samples may be waiting. It is empty for samples that are not delivered yet.
type Buffer string

// The values of Buffer.
const (
	Central       Buffer = "central" // a central highlander reports them in its backlog
	UnknownBuffer Buffer = "unknown" // the storage shows no later scrape, as behind a vmagent that cannot send
)

// Buffers has the periods whose samples the destination has acknowledged, but may not have passed on to the storage.
// Refilling such a period from the other server of a pair would store every scrape twice.
type Buffers struct {
	central map[string][]compare.Period // by tenant
	unknown map[fsm.GroupID][]compare.Period
}

// FindBuffers returns what may be waiting between the destination and the storage. Call it after backlog.Update and
// before the comparison: samples that move on in the meantime are then seen in at least one place.
func (c *Checker) FindBuffers(ctx context.Context, scope Scope, backlog *Backlog, node *apiclient.Client) (Buffers, error) {
	b := Buffers{central: map[string][]compare.Period{}, unknown: map[fsm.GroupID][]compare.Period{}}
	err := c.prepare(ctx, scope.Period)
	if err != nil || c.options.AssumesLost {
		return b, err
	}
	var gaps api.GapList
	if !node.IsWeb() {
		_ = node.Do(ctx, apiclient.Request{Path: api.GapsPath}, &gaps) // without provisional gaps, more counts as waiting
	}
	for _, g := range c.groups {
		if _, isAsked := b.central[g.Tenant]; !isAsked && !node.IsWeb() {
			if b.central[g.Tenant], err = pollCentral(ctx, node, backlog, g.Tenant, scope.Period); err != nil {
				return b, err
			}
		}
		// This also applies after an answer, because a central highlander may write to yet another buffer.
		invisible, err := findInvisible(ctx, g, scope.Period, backlog, neverDelivered(g, scope, gaps.Provisional))
		if err != nil {
			return b, err
		}
		b.unknown[g.ID()] = append(b.unknown[g.ID()], invisible...)
	}
	return b, nil
}

// Holding returns the buffer that may hold a group's samples of period p, or "".
func (b Buffers) Holding(id fsm.GroupID, p compare.Period) Buffer {
	switch {
	case slices.ContainsFunc(b.central[id.Tenant], p.Overlaps):
		return Central
	case slices.ContainsFunc(b.unknown[id], p.Overlaps):
		return UnknownBuffer
	}
	return ""
}

// periodsOf returns a group's periods in the form of compare.View.Backlog, in which each begins ShardsApart early.
func (b Buffers) periodsOf(id fsm.GroupID) []compare.Period {
	periods := slices.Concat(b.central[id.Tenant], b.unknown[id])
	for i := range periods {
		periods[i].From -= compare.ShardsApart
	}
	return periods
}

// allTime contains every sample, and ends early enough that adding a margin does not overflow.
var allTime = compare.Period{To: math.MaxInt64 / 4}

// pollCentral returns the backlog of a central highlander. While that overlaps p, it asks a few more times, because one
// live series with old timestamps makes the backlog look old until its batch is delivered.
func pollCentral(
	ctx context.Context, node *apiclient.Client, backlog *Backlog, tenant string, p compare.Period,
) ([]compare.Period, error) {
	const pollsMax = 4
	query := url.Values{"destination": {backlog.Destination}, "tenant": {tenant}}
	for polls := 1; ; polls++ {
		var central api.CentralBacklog
		err := node.Do(ctx, apiclient.Request{Path: api.CentralBacklogPath + "?" + query.Encode()}, &central)
		failed, isOfNode := errors.AsType[*apiclient.Error](err)
		isTemporary := isOfNode && (failed.Status == 0 || failed.Status == http.StatusServiceUnavailable)
		if err != nil && !isTemporary {
			return nil, err
		}
		var periods []compare.Period
		if err != nil { // without an answer, any sample may still be waiting
			periods = []compare.Period{allTime}
		}
		for _, waiting := range central.Periods {
			periods = append(periods, compare.Period{From: waiting.From, To: waiting.To + 1})
		}
		if polls == pollsMax || !slices.ContainsFunc(periods, p.Overlaps) {
			return periods, nil
		}
		if err := fetch.Pause(ctx, backlog.Tick/2); err != nil {
			return nil, err
		}
	}
}

// neverDelivered returns the periods of a group's final and provisional gaps. No buffer can have their samples.
func neverDelivered(g *replicas.Group, scope Scope, provisional []api.Gap) []compare.Period {
	periods := scope.Gaps(g.Tenant, g.Name).Listed
	for i := range provisional {
		if gap := &provisional[i]; gap.Tenant == g.Tenant && gap.Group == g.Name {
			periods = append(periods, PeriodOf(api.Period{From: gap.From, To: gap.To}))
		}
	}
	return periods
}

// regroupedMax is the span of sample time within which a highlander may deliver a backlog series by series.
const regroupedMax = 15 * minute

// findInvisible returns the period that is delivered, but later than the group's newest scrape in the storage, if any.
// A buffer that keeps the order of samples cannot hold anything older.
func findInvisible(
	ctx context.Context, g *replicas.Group, p compare.Period, backlog *Backlog, gaps []compare.Period,
) ([]compare.Period, error) {
	searched := compare.Period{From: p.From - regroupedMax, To: backlog.SentTo(g.Tenant, g.Name) + 1}
	if waiting, exists := backlog.undelivered(g.Tenant, g.Name); exists {
		searched.To = min(searched.To, waiting.From+compare.ShardsApart)
	}
	if searched.To <= p.From {
		return nil, nil
	}
	newest, scraped, err := g.NewestStored(ctx, searched)
	if err != nil || newest == 0 && !g.IsInStorage { // more likely a wrong URL or tenant, which explainEmpty reports
		return nil, err
	}
	invisible := compare.Period{From: max(newest+1, searched.From), To: searched.To}
	expected := compare.Subtract([]compare.Period{invisible}, gaps)
	isBehind := slices.ContainsFunc(scraped, func(s compare.Series) bool {
		return countWithin(s.Samples, expected) > 1 // a single scrape may be the standby's copy of the stored one
	})
	if !isBehind {
		return nil, nil
	}
	invisible.From -= min(invisible.Length(), regroupedMax)
	return []compare.Period{invisible}, nil
}

func countWithin(samples []compare.Sample, periods []compare.Period) (count int) {
	for _, sample := range samples {
		if compare.AnyContains(periods, compare.Period{From: sample.T, To: sample.T + 1}) {
			count++
		}
	}
	return count
}

// locateWaiting sets the buffer of each finding whose samples may be in one.
func (g *GroupReport) locateWaiting(b Buffers) {
	for i := range g.Findings {
		if f := &g.Findings[i]; f.Kind == compare.Waiting {
			f.Buffer = b.Holding(g.ID(), compare.Period{From: f.From.UnixMilli(), To: f.To.UnixMilli() + 1})
		}
	}
}

// WaitsIn reports whether samples are waiting in a buffer or, for "", in this cluster or at its sources.
func (r *Report) WaitsIn(buffer Buffer) bool {
	return slices.ContainsFunc(r.Groups, func(g *GroupReport) bool {
		return slices.ContainsFunc(g.Findings, func(f Finding) bool { return f.Kind == compare.Waiting && f.Buffer == buffer })
	})
}
