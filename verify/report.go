package verify

import (
	"cmp"
	"slices"
	"time"

	"github.com/highlander-io/highlander/api/proof"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/replicas"
)

// The results of a Report.
const (
	Complete = fsm.VerifyComplete
	Findings = fsm.VerifyFindings // the storage has missing or wrong data
	Waiting  = fsm.VerifyWaiting  // everything that is missing is still in transit
	Failed   = fsm.VerifyFailed   // the comparison could not be made, or lacks a server or a group and has found nothing
)

// Report is the outcome of Verify.
type Report struct {
	Result  string         `json:"result"`
	From    time.Time      `json:"from"`
	To      time.Time      `json:"to"`
	Storage string         `json:"storage"`
	Groups  []*GroupReport `json:"groups"`
	// NotCompared has the groups with nothing to compare. They are not in Groups.
	NotCompared []SkippedGroup `json:"not_compared,omitempty"`
	// WithoutServers has the groups that are writing to the cluster, and to which none of the servers belongs.
	WithoutServers []fsm.GroupID `json:"without_servers,omitempty"`
	// Ignored has the selectors of the series that were neither checked nor sent.
	Ignored []string `json:"ignored,omitempty"`
	// Unread is set if the run is partial. The result is then never Complete.
	Unread replicas.Unread `json:"unread,omitzero"`
}

// SkippedGroup is a group with nothing to compare.
type SkippedGroup struct {
	Tenant  string   `json:"tenant"`
	Name    string   `json:"name"`
	Servers []string `json:"servers"`
	Reason  string   `json:"reason"`
	// IsUnstored is set if the servers have samples to send, and the storage has no series of the group. The report is
	// then never Complete.
	IsUnstored bool `json:"unstored,omitempty"`
	// HasNoSamples is set if the servers have no samples of the period at all.
	HasNoSamples bool `json:"-"`

	group *replicas.Group
}

// ID returns the group as the cluster knows it.
func (g SkippedGroup) ID() fsm.GroupID { return fsm.GroupID{Tenant: g.Tenant, Name: g.Name} }

// GroupReport is the part of a Report about one group of servers.
type GroupReport struct {
	Result  string   `json:"result"`
	Tenant  string   `json:"tenant"`
	Name    string   `json:"name"`
	Servers []string `json:"servers"`
	Checked Checked  `json:"checked"`
	// Findings are the faults, sorted by time. Differences are the kinds that are not faults, with one entry per kind.
	Findings    []Finding `json:"findings"`
	Differences []Finding `json:"differences"`
	// MissingEstimate is the estimated number of missing samples, including those of series that were not checked.
	MissingEstimate int `json:"missing_estimate"`

	AddedLabels     []string `json:"added_labels,omitempty"`     // by the storage; they are ignored
	DifferingLabels []string `json:"differing_labels,omitempty"` // external labels that tell the servers apart
	StoredInstead   string   `json:"stored_instead,omitempty"`   // a series that is stored under other labels
	EmptyServers    []string `json:"empty_servers,omitempty"`    // without a scrape in the period
	// ReadingServers have a remote_read, so what they return may come from elsewhere.
	ReadingServers []string `json:"reading_servers,omitempty"`
	// ConvertedHistograms are not checked, because a server sends them with convert_nhcb_to_classic.
	ConvertedHistograms []string `json:"converted_histograms,omitempty"`
	// MergingLabels are the replica labels that cause the findings of the kind Merged.
	MergingLabels []string `json:"merging_labels,omitempty"`
	// IsPartlyRead is set if a server that was not read may belong to the group.
	IsPartlyRead bool `json:"-"`

	missing []compare.Period
	seen    proof.Group
}

// Checked says what was compared. A sample that several servers have counts once.
type Checked struct {
	// From and To enclose the scrapes that the servers have of the period.
	From          time.Time `json:"from,omitzero"`
	To            time.Time `json:"to,omitzero"`
	Targets       int       `json:"targets"` // whose `up` was checked
	UpSamples     int       `json:"up_samples"`
	OtherSamples  int       `json:"other_samples"`
	Instances     int       `json:"instances"`    // of the other samples
	Metrics       int       `json:"metrics"`      // of the other samples, counted once for each job
	IsEverySeries bool      `json:"every_series"` // all series were checked, or all that match
}

// Finding has the samples of one kind in one period.
type Finding struct {
	Kind      compare.Kind `json:"kind"`
	From      time.Time    `json:"from"`
	To        time.Time    `json:"to"`
	Samples   int          `json:"samples"`
	Instances int          `json:"instances"`
	Jobs      []string     `json:"jobs"` // those with the most samples first
	Example   string       `json:"example"`
	// Reasons says why a refill does not send these samples, where the kind alone does not.
	Reasons Reasons `json:"reasons,omitempty"`
	Buffer  Buffer  `json:"buffer,omitempty"` // only for the kind Waiting

	delay int64 // the longest of its series
}

func timeOf(ms int64) time.Time { return time.UnixMilli(ms).UTC() }

// judge returns Complete without faults, Waiting if all faults are samples in transit, and otherwise Findings. A partial
// comparison without faults has Failed.
func judge(faults []Finding, isPartial bool) string {
	switch {
	case slices.ContainsFunc(faults, func(f Finding) bool { return ResultOf(f.Kind) == Findings }):
		return Findings
	case len(faults) > 0:
		return Waiting
	case isPartial:
		return Failed
	}
	return Complete
}

// judge returns the result for all groups.
func (r *Report) judge() string {
	var faults []Finding
	for _, g := range r.Groups {
		faults = append(faults, g.Findings...)
	}
	return judge(faults, !r.Unread.IsZero() || len(r.Unstored()) > 0)
}

// Unstored returns the names of the groups of which the storage has nothing, although it should.
func (r *Report) Unstored() (names []string) {
	for _, g := range r.NotCompared {
		if g.IsUnstored {
			names = append(names, g.Name)
		}
	}
	return names
}

// Skips reports whether a group, or one of its sites, had nothing to compare.
func (r *Report) Skips(id fsm.GroupID) bool {
	return slices.ContainsFunc(r.NotCompared, func(g SkippedGroup) bool { return g.ID() == id })
}

// ID returns the group as the cluster knows it. Several sites may share it.
func (g *GroupReport) ID() fsm.GroupID { return fsm.GroupID{Tenant: g.Tenant, Name: g.Name} }

// IsOfEverySeries reports whether all series of every group were checked, rather than a sample.
func (r *Report) IsOfEverySeries() bool {
	return !slices.ContainsFunc(r.Groups, func(g *GroupReport) bool { return !g.Checked.IsEverySeries })
}

// CountMissing returns the number of missing samples in the series that were checked.
func (r *Report) CountMissing() (count int) {
	for _, g := range r.Groups {
		for _, f := range g.Findings {
			if f.Kind == compare.Missing {
				count += f.Samples
			}
		}
	}
	return count
}

// ResultOf returns the result of a report that has only faults of this kind.
func ResultOf(kind compare.Kind) string {
	if kind == compare.Waiting {
		return Waiting
	}
	return Findings
}

// keepsGapOpen reports whether a finding of this kind keeps a gap open. These are the kinds for which samples that may
// belong in the storage are not there.
func keepsGapOpen(kind compare.Kind) bool {
	return slices.Contains([]compare.Kind{
		compare.Missing, compare.Waiting, compare.Absent, compare.MissingUnderOtherLabels, compare.Merged,
	}, kind)
}

// untilScraped extends a period of missing timestamps by their delay, to the time at which they were scraped. Gaps are
// listed by the time of the scrapes, so the period then overlaps the gap that lost these samples, and keeps it open.
func untilScraped(p compare.Period, delay int64) compare.Period {
	return compare.Period{From: p.From, To: p.To + delay}
}

// missingPeriods returns the periods in which the storage lacks samples of a group.
func (r *Report) missingPeriods(tenant, group string) (periods []compare.Period) {
	for _, g := range r.Groups {
		for _, f := range g.Findings {
			if g.Tenant == tenant && g.Name == group && keepsGapOpen(f.Kind) {
				periods = append(periods, untilScraped(compare.Period{From: f.From.UnixMilli(), To: f.To.UnixMilli()}, f.delay))
			}
		}
	}
	return periods
}

// Span returns the period that encloses all findings of these kinds, and whether there are any.
func (r *Report) Span(kinds ...compare.Kind) (span compare.Period, found bool) {
	for _, g := range r.Groups {
		for _, f := range g.Findings {
			if !slices.Contains(kinds, f.Kind) {
				continue
			}
			p := compare.Period{From: f.From.UnixMilli(), To: f.To.UnixMilli()}
			if found {
				p = compare.Period{From: min(span.From, p.From), To: max(span.To, p.To)}
			}
			span, found = p, true
		}
	}
	return span, found
}

// byCount returns the keys of a map, those with the highest counts first.
func byCount(counts map[string]int) []string {
	keys := make([]string, 0, len(counts))
	for key := range counts {
		keys = append(keys, key)
	}
	slices.SortFunc(keys, func(a, b string) int { return cmp.Or(counts[b]-counts[a], cmp.Compare(a, b)) })
	return keys
}

// Record adds the report's observations to the run that is sent to the cluster. The cluster derives the verified time
// range and the open findings from these runs. IsEverySeries is false if the run has checked only a sample of the
// series, or if some were ignored, left out of a gap, skipped as converted histograms, or seem dropped by a mode.
func (r *Report) Record(run *proof.Run) {
	findings, _ := r.Span(compare.Faults...)
	run.Result = r.Result
	run.Period = fsm.Period{From: r.From.UnixMilli(), To: r.To.UnixMilli()}
	run.Findings = fsm.Period(findings)
	run.Groups = uint64(len(compare.GroupBy(r.Groups, (*GroupReport).ID)))
	run.LeavesOut = r.LeavesOut()
	run.IsEverySeries = r.IsOfEverySeries() && len(r.Ignored) == 0 && !run.LeavesOut && !r.SkipsHistograms() &&
		!r.HasDifference(compare.DroppedByMode)
	for _, g := range r.Groups {
		run.ByGroup = append(run.ByGroup, g.seen)
	}
	run.LacksGroups = run.LacksGroups || len(r.NotCompared) > 0
	if unstored := r.Unstored(); len(unstored) > 0 {
		run.MarkUnstored(unstored[0])
	}
	if !r.Unread.IsZero() {
		run.MarkPartial(r.Unread.Summary())
	}
}

// LeavesOut reports whether some series count as left out of a gap on purpose. These series are also missing next to
// the gap, so a filter seems to have dropped them.
func (r *Report) LeavesOut() bool { return r.HasDifference(compare.LeftOut) }

// HasDifference reports whether any group has a difference of this kind.
func (r *Report) HasDifference(kind compare.Kind) bool {
	return slices.ContainsFunc(r.Groups, func(g *GroupReport) bool {
		return slices.ContainsFunc(g.Differences, func(d Finding) bool { return d.Kind == kind })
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
