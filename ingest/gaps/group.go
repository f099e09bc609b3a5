package gaps

import (
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

const (
	// settleTime is how long a gap must go without signs of a lagging shard before it is final. A shard whose request
	// hangs retries after 30 s.
	settleTime = 35 * time.Second
	// laggingMax is how long requests with old samples keep a gap provisional if they narrow no gap. The limit is
	// needed because exporters' own timestamps may lag permanently.
	laggingMax = 2 * time.Minute
	// silenceMin is how long a group must be silent, while its writes would be accepted, before the silence is recorded
	// in the state. It is recorded earlier than it is displayed, so that the next leader knows that the sources stopped
	// before its election.
	silenceMin = 20 * time.Second
	// spanMax is the longest time for which a source is assumed to collect samples before sending them.
	spanMax = 15 * time.Minute
	// upLostAfter is how long a group must send samples without `up` before its other series are used instead.
	upLostAfter = 5 * time.Minute

	provisionalMax = 64
	listedMax      = 2 * provisionalMax
	// perCommand limits the final gaps in one command, and also the provisional ones.
	perCommand = fsm.GapsPerCommand / 2
)

// provisionalGap is a period without scrapes that a lagging shard may still fill.
type provisionalGap struct {
	fsm.Period
	interval int64
	cause    string
	changed  time.Time // when the gap was found, or it or an earlier gap was last narrowed
	lagged   time.Time // when a request last arrived whose newest sample was before the gap's end
}

// isFinal reports whether no shard can be expected to fill the gap any more. After an outage, one shard of a Prometheus
// may catch up minutes before another. So the gap must not have been narrowed for settleTime (changed), and no request
// with samples from before its end must have arrived for as long (lagged). Such requests delay the result by at most
// laggingMax.
func (p *provisionalGap) isFinal(now time.Time) bool {
	unchanged := now.Sub(p.changed)
	if unchanged < settleTime {
		return false
	}
	if now.Sub(p.lagged) >= settleTime {
		return true
	}
	// Old samples still arrive, but none falls into the gap, so they have an exporter's own timestamps.
	return unchanged >= laggingMax
}

// group is what a leader knows of the sample times of one group.
type group struct {
	id fsm.GroupID

	mu sync.Mutex
	intervalEstimator
	newest      int64 // time of the newest scrape; 0 before the first
	lastUp      int64
	isAhead     bool // since the newest scrape, only implausibly future times have arrived
	provisional []provisionalGap
	// idle is the period after all targets disappeared. It becomes a gap if one of them comes back.
	idle    fsm.Period
	listed  []fsm.Period // the latest final gaps
	covered []fsm.Period // parts of listed that the source sent after all; not committed yet

	// These decide the cause of a gap; see causeAt.
	awayUntil, rejectedUntil int64

	quiet       time.Duration // how long no request has arrived although writes were allowed
	usualPause  time.Duration // the longest recent time between two requests
	span        time.Duration // time range of the scrapes in the last request that had any
	silentSince int64         // when the silence was found; 0 without one
}

// observeRequest records a request of the current source. It returns true if the group had no provisional gap before
// the request, and has one now. The scrape times come from `up` if the group has that metric, and otherwise from all
// series. They open or narrow gaps, and update the group's interval. A request that is older than the end of a
// provisional gap shows a lagging shard, which keeps that gap provisional.
func (g *group) observeRequest(source string, rq *wire.Request, labels wire.Labels, present int64, now time.Time) bool {
	var fewScrapes [64]scrape
	var fewTimes [64]int64
	scrapes, rest := readScrapes(fewScrapes[:0], rq, labels, true, nil)
	g.mu.Lock()
	defer g.mu.Unlock()
	hadGaps := len(g.provisional) > 0
	counts := rq.Counts
	times := fewTimes[:0]
	switch {
	case len(scrapes) > 0 || rest.Samples() > 0: // the request has samples of `up`
		g.setHasUp(true)
		times = timesOf(times, scrapes, rest)
	case g.hasUp:
		// `up` is in another shard. A fresh sample shows a scrape too, but an old one may have an exporter's own timestamp.
		if age := present - counts.MaxTime; age >= 0 && age <= freshWithin.Milliseconds() {
			times = append(times, counts.MaxTime)
		}
	case g.needsAllTimes(counts):
		scrapes, rest = readScrapes(scrapes, rq, labels, false, g.wanted())
		times = timesOf(times, scrapes, rest)
	default: // no gap fits between these two
		times = append(times, counts.MinTime, counts.MaxTime)
	}
	g.addScrapes(times, present, now)
	if len(scrapes) > 0 || rest.Samples() > 0 {
		g.reviewIdle(scrapes, now)
		g.learn(source, scrapes, g.newest, now)
		g.lastUp = g.newest
	}
	// A new allow-list has removed `up`, so the other series count from now on.
	if g.hasUp && g.newest-g.lastUp > max(upLostAfter.Milliseconds(), fsm.GapThreshold(g.interval)) {
		g.setHasUp(false)
	}
	if len(times) > 0 && (len(scrapes) > 0 || !g.hasUp) {
		g.span = time.Duration(min(times[len(times)-1]-times[0], spanMax.Milliseconds())) * time.Millisecond
	}
	for i := range g.provisional {
		if h := &g.provisional[i]; counts.MaxTime < h.To {
			h.lagged = now
		}
	}
	g.endPause()
	return !hadGaps && len(g.provisional) > 0
}

// needsAllTimes reports whether each sample of a request must be read, in a group without `up`. That is expensive, so
// otherwise only the request's oldest and newest times are used.
func (g *group) needsAllTimes(counts wire.Counts) bool {
	if g.isLearning() {
		return true
	}
	if len(g.provisional) > 0 { // any of them may narrow a gap
		return true
	}
	return counts.MaxTime-counts.MinTime > fsm.GapThreshold(0) // a gap may lie within the request
}

// endPause is called when a request arrives, and updates usualPause from the pause before it (g.quiet). usualPause
// determines how long the group may send nothing before it counts as silent. A long pause decays to zero in ten times
// its length. An outage counts only as the longest pause that would not be a gap, plus the time for which the source
// collects scrapes in one request (g.span).
func (g *group) endPause() {
	longest := time.Duration(fsm.GapThreshold(g.interval))*time.Millisecond + g.span
	g.usualPause = max(min(g.quiet, longest), g.usualPause-g.quiet/10)
	g.quiet = 0
	g.silentSince = 0
}

// observeExcerpt records the scrape times of an excerpt, such as a standby's samples that fill a hole. It decodes the
// excerpt only if it has samples newer than the group's newest scrape, or there is a provisional gap to narrow.
func (g *group) observeExcerpt(part wire.Part, protocol wire.Protocol, present int64, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.provisional) == 0 && part.Counts.MaxTime <= g.newest {
		return
	}
	if rq := scanPart(part.Body, protocol); rq != nil {
		scrapes, rest := readScrapes(nil, rq, wire.Labels{}, g.hasUp, nil)
		g.addScrapes(timesOf(nil, scrapes, rest), present, now)
	}
}

// addScrapes records scrapes at the given times, which must be in ascending order. A scrape that is newer than all
// others may open a gap, and an older one may narrow a gap. Times that are more than fsm.FutureMax after present come
// from a wrong clock, and are ignored.
func (g *group) addScrapes(times []int64, present int64, now time.Time) {
	latestValid := present + fsm.FutureMax.Milliseconds()
	if g.newest > latestValid+fsm.FutureMax.Milliseconds() { // the clocks were set back
		g.newest = 0
	}
	if len(times) > 0 && times[0] > latestValid {
		g.isAhead = true
	}
	for _, t := range times {
		switch {
		case t > latestValid: // a clock is wrong
		case t > g.newest:
			g.advance(t, now)
		default:
			g.narrow(t, now)
		}
	}
}

// advance records a scrape that is newer than all others. If it is much newer, the time between them is a gap. A group
// without an interval only remembers that time as idle; see reviewIdle. No gap is opened if only samples from the
// future have arrived since the previous scrape (isAhead).
func (g *group) advance(to int64, now time.Time) {
	p := fsm.Period{From: g.newest, To: to}
	g.newest = to
	if g.isAhead { // samples were accepted meanwhile, and either clock may have been the wrong one
		g.isAhead = false
		return
	}
	if p.From == 0 { // the first scrape
		return
	}
	if g.interval == 0 { // a job that pushes now and then has no gaps
		if len(g.ended) > 0 && p.To-p.From > fsm.GapThreshold(g.ended[len(g.ended)-1].interval) {
			g.idle = p
		}
		return
	}
	if p.To-p.From <= fsm.GapThreshold(g.interval) {
		return
	}
	g.lastUp = to
	if !g.hasUp {
		g.watched = nil // the interval may have changed, and such a group is only watched while it is learning
	}
	g.addProvisional(provisionalGap{Period: p, interval: g.interval, cause: g.causeAt(p.From), changed: now})
}

// addProvisional adds a gap. If the list is full, it extends the last gap to the new one's end instead, which
// overstates what is missing but hides nothing.
func (g *group) addProvisional(gap provisionalGap) {
	if len(g.provisional) == provisionalMax {
		g.provisional[provisionalMax-1].To = gap.To
		return
	}
	g.provisional = append(g.provisional, gap)
}

// reviewIdle turns the group's idle period into a provisional gap if a watched series that had ended is among scrapes:
// service discovery had lost its target temporarily. If only new targets follow, nothing is missing, and the idle
// period is forgotten once the group has an interval again.
func (g *group) reviewIdle(scrapes []scrape, now time.Time) {
	if g.idle.To == 0 {
		return
	}
	interval := g.findReturned(scrapes)
	if interval > 0 {
		g.addProvisional(provisionalGap{Period: g.idle, interval: interval, cause: fsm.CauseSilent, changed: now})
	}
	if interval > 0 || g.interval > 0 {
		g.idle = fsm.Period{}
		g.ended = nil
	}
}

// causeAt returns the cause of a gap that begins at from. highlander is the cause if it was unavailable (until
// awayUntil) or rejected writes (until rejectedUntil) after the gap began, and before it saw the group fall silent.
// A 4xx status also counts after that, because it shows that a source is sending again. Otherwise the sources were
// silent. If an election is followed by rejections, the longer of the two is the cause.
func (g *group) causeAt(from int64) string {
	switch {
	case from < g.awayUntil && g.awayUntil-from >= g.rejectedUntil-g.awayUntil:
		return fsm.CauseAway
	case from < g.rejectedUntil:
		return fsm.CauseRejected
	}
	return fsm.CauseSilent
}

// narrow records a scrape at t that is not newer than the group's newest. If t is inside a provisional gap, the gap is
// split there, and parts that are too short to be gaps are dropped. If t is inside a gap that is already final
// (g.listed), it is queued to close that part of the gap in the state.
func (g *group) narrow(t int64, now time.Time) {
	isInside := func(p fsm.Period) bool { return p.From < t && t < p.To }
	if slices.ContainsFunc(g.listed, isInside) {
		g.addCovered(t)
	}
	i := slices.IndexFunc(g.provisional, func(h provisionalGap) bool { return isInside(h.Period) })
	if i < 0 {
		return
	}
	for k := i; k < len(g.provisional); k++ { // the lagging shard may still fill the later gaps too
		g.provisional[k].changed = now
	}
	before, after := g.provisional[i], g.provisional[i]
	before.To = t
	after.From = t
	parts := slices.DeleteFunc([]provisionalGap{before, after}, func(h provisionalGap) bool { return h.To-h.From <= fsm.GapThreshold(h.interval) })
	if len(g.provisional)+len(parts) <= provisionalMax+1 {
		g.provisional = slices.Replace(g.provisional, i, i+1, parts...)
	}
}

// addCovered records a scrape inside a gap that is already final, for example from a shard that was stuck for minutes.
// Scrapes that are too close to have a gap between them are joined into one period, which the next update closes in the
// state.
func (g *group) addCovered(t int64) {
	near := fsm.GapThreshold(g.interval)
	for i := range g.covered {
		if p := &g.covered[i]; p.From-near <= t && t <= p.To+near {
			*p = fsm.Period{From: min(p.From, t), To: max(p.To, t)}
			return
		}
	}
	if len(g.covered) < fsm.GapsPerCommand {
		g.covered = append(g.covered, fsm.Period{From: t, To: t})
	}
}

// advanceTimers advances the group's timers by passed, and detects silence. isRejected is true if the group's writes
// are being rejected; such time does not count as silence.
func (g *group) advanceTimers(passed time.Duration, isRejected bool, now time.Time) {
	if isRejected {
		if g.silentSince == 0 {
			g.rejectedUntil = now.UnixMilli()
		}
		g.quiet = 0
		for i := range g.provisional { // no shard can catch up meanwhile
			g.provisional[i].changed = now
		}
		return
	}
	g.quiet += passed
	usual := max(silenceMin, g.usualPause+freshWithin)
	isExpectedToSend := g.interval > 0 && g.newest > 0
	if isExpectedToSend && g.quiet > usual && g.silentSince == 0 {
		g.silentSince = now.UnixMilli()
	}
}

// watchCommand returns the command that brings the state up to date. It has the group's interval, its final and
// provisional gaps up to the limits of one command, and a record without an end if the group is silent.
func (g *group) watchCommand(now time.Time) fsm.GapWatch {
	w := fsm.GapWatch{Group: g.id, Interval: g.interval, HasUp: g.hasUp, Time: now.UnixMilli()}
	for _, h := range g.provisional {
		record := fsm.GapRecord{Group: &g.id, Period: h.Period, Interval: h.interval, Cause: h.cause}
		if h.isFinal(now) && len(w.Final) < perCommand {
			record.Found = w.Time
			w.Final = append(w.Final, record)
		} else if len(w.Provisional) < perCommand-1 {
			w.Provisional = append(w.Provisional, record)
		}
	}
	if g.silentSince != 0 {
		w.Provisional = append(w.Provisional, fsm.GapRecord{
			Group: &g.id, Period: fsm.Period{From: g.newest}, Interval: g.interval, Cause: g.causeAt(g.newest), Found: g.silentSince,
		})
	}
	return w
}

// markListed moves gaps that are being committed as final from g.provisional to g.listed. g.listed keeps the latest
// listedMax of them, so that a scrape that arrives very late can still close a part of one.
func (g *group) markListed(final []fsm.GapRecord) {
	for i := range final {
		p := final[i].Period
		g.provisional = slices.DeleteFunc(g.provisional, func(h provisionalGap) bool { return h.Period == p })
		g.listed = append(g.listed[max(0, len(g.listed)-listedMax+1):], p)
	}
}
