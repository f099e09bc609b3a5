package proof

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
)

// Run is the result that verify or refill reports to the leader.
type Run struct {
	fsm.VerifyRun
	Selection fsm.ProofSelection `json:"selection,omitzero"`
	ByGroup   []Group            `json:"by_group,omitempty"`
	LeavesOut bool               `json:"leaves_out,omitempty"` // some series count as left out of a gap on purpose
	// LacksGroups means that a group was excluded, or had nothing to compare.
	LacksGroups bool   `json:"lacks_groups,omitempty"`
	Failure     string `json:"failure,omitempty"` // written by highlander, not quoted from a response
	// OnlyResolves means that the run can only resolve findings. It is set for the final comparison of a refill, which
	// may cover a single group, or history from before the storage was in use.
	OnlyResolves bool `json:"only_mends,omitempty"`
}

// Group is what a run has seen of one group.
type Group struct {
	ID       fsm.GroupID  `json:"id"`
	Scraped  []fsm.Period `json:"scraped,omitempty"` // by any of its servers, in order
	Findings []fsm.Period `json:"findings,omitempty"`
	Skipped  []fsm.Period `json:"skipped,omitempty"` // holes in gaps that an operator has dismissed
	Waiting  []fsm.Period `json:"waiting,omitempty"` // holes whose samples may be in the backlog
	Unsent   []fsm.Period `json:"unsent,omitempty"`  // holes beyond what the sources had sent
	IsSample bool         `json:"sample,omitempty"`
	// Delay is the maximum lag of timestamps behind their scrapes. More of these delayed samples are still expected
	// from SettledTo on.
	Delay     int64 `json:"delay,omitempty"`
	SettledTo int64 `json:"settled_to"`
}

// Request is what a command was asked to compare, by its flags or else by the node's configuration.
type Request struct {
	Destination, QueryURL, Tenant  string
	Servers, Groups, Match, Ignore []string
}

// NewRun returns a run that has no results yet, and counts as failed until they are added. The run is narrowed if the
// request selects groups or series, ignores series, or omits a configured server. NewRun returns nil if the request names a storage
// other than the one configured for the destination, because such a run says nothing about that destination.
func NewRun(request Request, configured *config.Verify) *Run {
	isConfigured := configured.QueryURL != "" && cmp.Or(configured.Destination, request.Destination) == request.Destination
	if isConfigured && (request.QueryURL != configured.QueryURL || request.Tenant != configured.Tenant) {
		return nil
	}
	s := fsm.ProofSelection{Ignore: request.Ignore, LacksServers: !isSubset(configured.Prometheus.URLs(), request.Servers)}
	if !slices.ContainsFunc(request.Match, selectsAll) {
		s.Match = request.Match
	}
	isNarrowed := len(request.Groups)+len(s.Match)+len(s.Ignore) > 0 || s.LacksServers
	return &Run{Selection: s, LacksGroups: len(request.Groups) > 0, VerifyRun: fsm.VerifyRun{
		Destination: request.Destination, Result: fsm.VerifyFailed, IsNarrowed: isNarrowed,
	}}
}

// MarkPartial records that the run could not read a server, and why. Such a run can only add findings.
func (r *Run) MarkPartial(reason string) {
	r.Selection.LacksServers = true
	r.IsNarrowed = true
	r.Failure = "the run was partial, because " + reason
}

// MarkUnstored records that the storage has nothing of a group that it should have. The run verifies no time, so that
// the period is checked again, but it adds and resolves the findings of the other groups.
func (r *Run) MarkUnstored(group string) {
	r.IsNarrowed = true
	r.Failure = fmt.Sprintf("the storage had no series of group %.100s", humanize.Name(group))
}

// everySeries is a selector that makes verify check all series, even at a large site.
const everySeries = `{__name__!=""}`

// selectsAll reports whether a selector is one of the two usual ways to match every series, and so narrows no run.
func selectsAll(selector string) bool {
	return selector == everySeries || selector == `{__name__=~".+"}`
}

func isSubset(some, all []string) bool {
	return !slices.ContainsFunc(some, func(s string) bool { return !slices.Contains(all, s) })
}

// keyOf returns the key under which a proof stores a group: a hash with exactBit set, so that it is never 0.
func keyOf(id fsm.GroupID) uint64 { return xxh3.HashString(id.Tenant+"\xff"+id.Name) | exactBit }

// sourceRetryMax is how long a server keeps retrying samples that it cannot send.
const sourceRetryMax = 2 * hour

// awaitSources classifies g.Unsent, the holes that are newer than anything that the servers have sent to highlander. A
// server that is cut off at 01:50 delivers those minutes after the nightly run, so they count as waiting. A server
// retries for only two hours, so older parts become findings.
func (g *Group) awaitSources(now int64) {
	awaited := since(now - sourceRetryMax)
	g.Findings = append(periods(g.Unsent).without(awaited), g.Findings...)
	g.Waiting = append(periods(g.Unsent).within(awaited), g.Waiting...)
}

// scrapedBlur is how much the edges of Group.Scraped may differ between two runs over the same scrapes.
const scrapedBlur = 10_000

// withoutBreaks splits findings around the breaks inside them: times at which no server of the group was scraping. The
// report of verify joins findings across a break, but a later run resolves only time with scrapes, so that part would
// stay open forever. Each break is widened by scrapedBlur, because two runs may see its edges differently.
func (g *Group) withoutBreaks(findings []fsm.Period) (parts periods) {
	breaks := periods{periods(g.Scraped).enclosure()}.without(g.Scraped...)
	for _, f := range findings {
		var within periods
		for _, b := range breaks {
			b = fsm.Period{From: b.From - scrapedBlur, To: b.To + scrapedBlur}
			if f.From < b.From && b.To < f.To {
				within = append(within, b)
			}
		}
		parts = append(parts, periods{f}.without(within...)...)
	}
	return parts
}

// judgedTo returns the time up to which the run's result is final, which is before any samples that are still awaited.
func (r *Run) judgedTo() int64 {
	to := r.Period.To
	for _, g := range r.ByGroup {
		for _, p := range g.Waiting {
			to = min(to, p.From-margin)
		}
	}
	return max(to, r.Period.From)
}

// result returns the result of the run. It may differ from the report's result, because awaitSources reclassifies
// holes. The run has findings if any group has, and otherwise is waiting if any group still expects samples.
func (r *Run) result() string {
	result := r.Result
	for _, g := range r.ByGroup {
		if len(g.Findings) > 0 {
			return fsm.VerifyFindings
		}
		if len(g.Waiting) > 0 {
			result = fsm.VerifyWaiting
		}
	}
	return result
}

// selectionOf returns what the run has checked in one group. Whether it took only a sample of the series depends on the
// group.
func (r *Run) selectionOf(g *Group) fsm.ProofSelection {
	s := r.Selection
	s.IsSample = g.IsSample
	return s
}

// reachOf returns how far back the next regular run can check, in milliseconds. every is the time between scheduled
// runs. If it is 0, there is no schedule, and reachOf assumes the daily timer that ships with the Linux packages.
func reachOf(every time.Duration) int64 {
	if every == 0 {
		return 28 * hour
	}
	return max(fsm.VerifyReach, 2*every).Milliseconds()
}

// advance moves the schedule past the run r. settledTo is the time before which r expects no more samples, and every is
// the time between scheduled runs.
//
// If r began after p.SettledTo, moving on would skip the time in between. So nothing moves, unless that time is too old
// for a scheduled run to check anyway. If samples were still on their way, AwaitedTo ends up after CheckedTo, which
// makes Due repeat that part.
func (p *Proof) advance(r *Run, settledTo int64, every time.Duration) {
	if p.CheckedTo != 0 && r.Period.From > p.SettledTo && r.Period.To-p.SettledTo < reachOf(every) {
		return
	}
	p.AwaitedTo = max(p.AwaitedTo, r.Period.To)
	p.SettledTo = max(p.SettledTo, settledTo, r.Period.From)
	if to := r.judgedTo(); to > p.CheckedTo {
		p.CheckedTo = to
		p.CheckedAt = r.Time
	}
}

// Due returns the period that a scheduled run should check now, if any. known is the period from the start of the
// cluster to the newest samples that should have arrived. every is the time between scheduled runs.
//
// The first run, or the first after a clock was ahead, checks the end of known, for the length of every. Later runs
// continue at SettledTo once that much time has passed. A run is due earlier if the last run saw samples that were
// still on their way.
func (p *Proof) Due(now time.Time, known fsm.Period, every time.Duration) (due fsm.Period, isDue bool) {
	length, oldest := every.Milliseconds(), known.To-reachOf(every)
	due = fsm.Period{From: p.SettledTo, To: known.To}
	switch {
	case p.CheckedTo == 0, p.CheckedTo > now.Add(fsm.FutureMax).UnixMilli():
		due.From = known.To - length
		if p.CheckedTo == 0 && p.Failure != "" { // the period of the first run, at CheckedAt, is still to be checked
			due.From = max(due.From-max(now.UnixMilli()-p.CheckedAt, 0), oldest)
		}
		due.From = max(due.From, known.From) // the cluster cannot have lost older samples
		return due, due.To-due.From >= minute
	case p.AwaitedTo > max(p.CheckedTo, oldest) && p.Last.Result != fsm.VerifyFailed && p.Failure == "":
		// While the destination is behind, a longer period would only show more samples in transit.
		due.To = min(due.To, p.AwaitedTo+999) // a command takes whole seconds
	case known.To-p.CheckedTo < length-minute/2:
		return due, false
	}
	due.From = max(due.From, oldest)
	return due, due.From < due.To
}

// recheckMax is the longest period that one recheck of findings covers.
const recheckMax = 2 * hour

// Rechecks returns the runs that would recheck the open findings, newest first. Each is a copy of its finding, with a
// period of at most recheckMax. known ends at the newest samples that should have arrived. Time that lies more than
// fsm.VerifyReach before that is omitted, because servers retain little more than a week of data.
func (p *Proof) Rechecks(known fsm.Period) (rechecks []fsm.ProofFinding) {
	kept := fsm.Period{From: known.To - fsm.VerifyReach.Milliseconds(), To: known.To}
	for _, f := range slices.Backward(p.Open()) {
		whole := periods{f.Period}.widened().within(kept).enclosure()
		for to := whole.To; to > whole.From; to -= recheckMax {
			f.Period = fsm.Period{From: max(to-recheckMax, whole.From), To: to}
			rechecks = append(rechecks, f)
		}
	}
	return rechecks
}
