package verify

import (
	"context"
	"errors"
	"math"
	"net/http"
	"net/url"
	"slices"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/api/apiclient"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
	"github.com/highlander-io/highlander/verify/replicas"
)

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
