package gaps

import (
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
)

const (
	// settleTime is how long no shard may have been behind a gap until it is final. A shard whose request hangs tries
	// again after 30 s.
	settleTime = 35 * time.Second
	// laggingMax is how long requests with old samples keep a gap provisional without narrowing one. Exporters' own
	// timestamps may always be behind.
	laggingMax = 2 * time.Minute
	// silenceMin is how long a group must send nothing, while it could, until its silence is written into the state. That
	// is sooner than it is shown, so that the next leader knows that the sources had stopped before its election.
	silenceMin = 20 * time.Second
	// spanMax bounds how long a source is believed to collect samples before it sends them.
	spanMax = 15 * time.Minute
	// upLostAfter is how long other samples must come without `up` until they count instead.
	upLostAfter = 5 * time.Minute

	provisionalMax = 64
	listedMax      = 8
	// perCommand is how many final gaps one command has, and how many provisional ones.
	perCommand = fsm.GapsPerCommand / 2
)

// provisionalGap is a period without scrapes, which a shard that is behind may still send.
type provisionalGap struct {
	fsm.Period
	interval int64
	cause    string
	changed  time.Time // when it arose, or an earlier one was narrowed
	lagged   time.Time // when a request last ended before it did
}

// isFinal says whether no shard can be expected to send the period any more. After an outage, one shard of a Prometheus may
// reach the present minutes before another.
func (p *provisionalGap) isFinal(now time.Time) bool {
	unchanged := now.Sub(p.changed)
	if unchanged < settleTime {
		return false
	}
	if now.Sub(p.lagged) >= settleTime {
		return true
	}
	// Old samples still come, but none falls into the gap: they have an exporter's own timestamps.
	return unchanged >= laggingMax
}

// group is what a leader knows of the sample times of one group.
type group struct {
	id fsm.GroupID

	mu sync.Mutex
	intervalEstimator
	newest      int64 // time of the newest scrape; 0 before the first
	lastUp      int64
	isAhead     bool // since that scrape, only times have come that lie too far ahead to be believed
	provisional []provisionalGap
	// idle is the period after all targets had ended. It becomes a gap if one of them comes back.
	idle    fsm.Period
	listed  []fsm.Period // the latest final gaps
	covered []fsm.Period // parts of these that the source has sent after all, and that the state does not know yet

	// A gap that begins before one of these times has that cause.
	awayUntil, rejectedUntil int64

	quiet       time.Duration // for how long writes were accepted, and none came
	usualPause  time.Duration // the longest recent time between two requests
	span        time.Duration // of the scrapes in the last request that had some
	silentSince int64         // when the silence was found; 0 without one
}

// observeRequest records a request of the current source, and returns true if it has made the group's first gap.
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

// needsAllTimes says whether each sample of a request must be read, in a group without `up`.
func (g *group) needsAllTimes(counts wire.Counts) bool {
	if g.isLearning() {
		return true
	}
	if len(g.provisional) > 0 { // any of them may narrow a gap
		return true
	}
	return counts.MaxTime-counts.MinTime > fsm.GapThreshold(0) // a gap may lie within the request
}

// endPause learns from the time since the last request how long the group usually sends nothing. A long pause is
// forgotten in ten times its length, and an outage counts only as the longest pause that is no gap.
func (g *group) endPause() {
	longest := time.Duration(fsm.GapThreshold(g.interval))*time.Millisecond + g.span
	g.usualPause = max(min(g.quiet, longest), g.usualPause-g.quiet/10)
	g.quiet = 0
	g.silentSince = 0
}

// observeExcerpt records samples of a standby. They are decoded only if they can make a difference.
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

// addScrapes records that the group has scrapes at some times, which ascend.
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

// advance records a scrape that is newer than all others. If it is much newer, the time between them is a gap.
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

func (g *group) addProvisional(gap provisionalGap) {
	if len(g.provisional) == provisionalMax {
		g.provisional[provisionalMax-1].To = gap.To
		return
	}
	g.provisional = append(g.provisional, gap)
}

// reviewIdle makes a gap of the period without targets if the same targets are scraped again. Service discovery had then
// lost them for a while. If only other targets follow, nothing is missing.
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

// causeAt returns the cause of a gap that begins at a time. highlander is to blame if it was away, or rejected writes, before
// it had seen the group fall silent.
func (g *group) causeAt(from int64) string {
	switch {
	case from < g.awayUntil:
		return fsm.CauseAway
	case from < g.rejectedUntil:
		return fsm.CauseRejected
	}
	return fsm.CauseSilent
}

// narrow records a scrape that is older than the newest.
func (g *group) narrow(t int64, now time.Time) {
	isInside := func(p fsm.Period) bool { return p.From < t && t < p.To }
	if slices.ContainsFunc(g.listed, isInside) {
		g.addCovered(t)
	}
	i := slices.IndexFunc(g.provisional, func(h provisionalGap) bool { return isInside(h.Period) })
	if i < 0 {
		return
	}
	for k := i; k < len(g.provisional); k++ { // the shard that is behind has the later gaps before it too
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

// addCovered records a scrape within a gap that is listed already, as from a shard that was stuck for minutes.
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

// passTime records that some time has passed, in which writes were rejected or not.
func (g *group) passTime(passed time.Duration, isRejected bool, now time.Time) {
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

// describe returns the command that brings the state up to date.
func (g *group) describe(now time.Time) fsm.GapWatch {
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

// markListed forgets the gaps that are on their way into the list.
func (g *group) markListed(final []fsm.GapRecord) {
	for i := range final {
		p := final[i].Period
		g.provisional = slices.DeleteFunc(g.provisional, func(h provisionalGap) bool { return h.Period == p })
		g.listed = append(g.listed[max(0, len(g.listed)-listedMax+1):], p)
	}
}
