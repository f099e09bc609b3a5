package verify

import (
	"slices"

	"github.com/highlander-io/highlander/api/proof"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/verify/compare"
)

// Record adds the report's observations to the run that is sent to the cluster. The cluster derives the verified time
// range and the open findings from these runs. IsEverySeries is false if the run has checked only a sample of the
// series, or if some were ignored, left out of a gap, or skipped as converted histograms.
func (r *Report) Record(run *proof.Run) {
	findings, _ := r.Span(compare.Faults...)
	run.Result = r.Result
	run.Period = fsm.Period{From: r.From.UnixMilli(), To: r.To.UnixMilli()}
	run.Findings = fsm.Period(findings)
	run.Groups = uint64(len(compare.GroupBy(r.Groups, (*GroupReport).ID)))
	run.LeavesOut = r.LeavesOut()
	run.IsEverySeries = r.IsOfEverySeries() && len(r.Ignored) == 0 && !run.LeavesOut && !r.SkipsHistograms()
	for _, g := range r.Groups {
		run.ByGroup = append(run.ByGroup, g.seen)
	}
	if !r.Unread.IsZero() {
		run.MarkPartial(r.Unread.Summary())
	}
}

// LeavesOut reports whether some series count as left out of a gap on purpose. These series are also missing next to
// the gap, so a filter seems to have dropped them.
func (r *Report) LeavesOut() bool {
	return slices.ContainsFunc(r.Groups, func(g *GroupReport) bool {
		return slices.ContainsFunc(g.Differences, func(d Finding) bool { return d.Kind == compare.LeftOut })
	})
}

// SkipsHistograms reports whether some histograms were not checked because a server converts them.
func (r *Report) SkipsHistograms() bool {
	return slices.ContainsFunc(r.Groups, func(g *GroupReport) bool { return len(g.ConvertedHistograms) > 0 })
}

// seen returns what the run has learned about the group, from which the cluster derives the verified time range and the
// open findings:
//
//   - Scraped: the periods in which the servers have scraped, or have samples if they scrape nothing. Only these can
//     count as verified.
//   - Findings: the faults, and the holes that a refill has found before its requested period (Unrelated).
//   - Waiting: the holes whose samples may be in the destination's backlog.
//   - Unsent: the parts of those two kinds that are so recent that the sources may not have sent their samples yet.
//   - Skipped: the holes in dismissed gaps.
//   - SettledTo: the time before which no more delayed samples are expected. It is the start of the run (LocatedAt)
//     minus the longest delay, or earlier if older samples were only just scraped.
//   - IsSample: only a sample of the series was checked.
//
// It must be called before periods are merged for display, because a merged period includes time without findings.
func (t *tally) seen(scope Scope) proof.Group {
	g := t.group
	seen := proof.Group{ID: g.ID(), IsSample: !t.checked.IsEverySeries, Delay: g.Delay, SettledTo: g.LocatedAt - g.Delay}
	var sentTo int64
	if scope.SentTo != nil {
		sentTo = scope.SentTo(g.Tenant, g.Name)
	}
	scraped := compare.Join(t.scrapedIn, fsm.GapThreshold(0))
	if len(scraped) == 0 && len(g.Servers[0].Config.Scrapes) == 0 { // all its samples are pushed to it
		scraped = append(scraped, t.sampled.Widen(minute))
	}
	for _, p := range scraped {
		seen.Scraped = append(seen.Scraped, fsm.Period(p))
	}
	for kind, list := range t.periods {
		for _, p := range list {
			switch sent, unsent := p.splitAt(sentTo); {
			case kind == compare.Waiting && sentTo > 0 && p.To > sentTo+1: // the backlog cannot have all of it
				seen.Waiting = append(seen.Waiting, sent...)
				seen.Unsent = append(seen.Unsent, unsent...)
			case kind == compare.JustScraped:
				seen.SettledTo = min(seen.SettledTo, p.From)
			case kind == compare.Waiting:
				seen.Waiting = append(seen.Waiting, fsm.Period(p.Period))
			case kind == compare.Skipped:
				seen.Skipped = append(seen.Skipped, fsm.Period(p.Period))
			case kind == compare.Merged: // no later sample can change that
				seen.Findings = append(seen.Findings, fsm.Period(p.Period))
			case kind.IsFault(), kind == compare.Unrelated:
				seen.Findings = append(seen.Findings, sent...)
				seen.Unsent = append(seen.Unsent, unsent...)
			}
		}
	}
	return seen
}

// splitAt splits a period of findings into the part whose samples the sources must have sent, and the later part whose
// samples they may still send. Either may be empty. sentTo is the time of the group's newest sample; if it is 0, all
// counts as sent. The cut lies before sentTo by a margin, and by the longest delay of the period's series.
func (p *period) splitAt(sentTo int64) (sent, unsent []fsm.Period) {
	cut := sentTo - p.delay - RefillMargin
	switch {
	case sentTo == 0 || p.To <= cut:
		return []fsm.Period{fsm.Period(p.Period)}, nil
	case p.From >= cut:
		return nil, []fsm.Period{fsm.Period(p.Period)}
	}
	return []fsm.Period{{From: p.From, To: cut}}, []fsm.Period{{From: cut, To: p.To}}
}
