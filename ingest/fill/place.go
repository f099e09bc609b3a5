package fill

import (
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

// This file determines to which target a series belongs. Many targets may share `job` and `instance`: the paths of a
// kubelet, the modules of a blackbox exporter, a pod and its successor. The labels of a series give a first answer.
// Relabelling may have removed some and honor_labels may have overwritten any, so the timestamps of its samples decide
// in the end.

// address is the `job` and `instance` of a series, with the metric that was read along with them.
type address struct {
	holes.Address
	hash   uint64
	metric holes.Metric
}

// readLabels returns the address of series i, and leaves the hashes of its labels in t.labelHashes, sorted. The hashes
// exclude the metric name and the labels in which two servers may differ.
func (t *Table) readLabels(b Body, i int) address {
	at := t.readAddress(b, i)
	t.hashLabels(b, i)
	return at
}

// labelRoom holds the labels of a series on the stack. They point into the body, which a buffer in the table would keep
// in memory.
type labelRoom [32]wire.Label

// readAddress returns the job, instance and metric of series i.
func (t *Table) readAddress(b Body, i int) (at address) {
	var room labelRoom
	at.metric, at.Address = holes.Describe(&b.Series[i], b.Labels(i, room[:0]))
	at.hash = at.Hash()
	return at
}

// hashLabels leaves the sorted hashes of the labels of series i in t.labelHashes, by which a series is
// matched to a target. It leaves out the metric name, empty labels and replica labels.
func (t *Table) hashLabels(b Body, i int) {
	var room labelRoom
	t.labelHashes = t.labelHashes[:0]
	for _, l := range b.Labels(i, room[:0]) {
		isReplica := slices.ContainsFunc(b.Replicas, func(p wire.Pair) bool { return p.Replica == l.Name })
		if l.Name != "__name__" && l.Value != "" && !isReplica {
			t.labelHashes = append(t.labelHashes, xxh3.HashStringSeed(l.Value, xxh3.HashString(l.Name)))
		}
	}
	slices.Sort(t.labelHashes)
}

// placeNew returns the target of a series that is new to the table. ok is false if there is no
// memory for one. An `up` defines its target. Any other series joins the target with its job and instance whose labels
// fit best, or else a target whose `up` has not arrived, which is added if necessary.
func (t *Table) placeNew(b Body, i int, at address) (position uint32, ok bool) {
	if b.Series[i].IsUp() {
		t.hashLabels(b, i)
		return t.targetOfUp(at)
	}
	if only := t.targets.siblingsAt(at.hash); len(only) == 1 { // the usual case, in which its other labels cannot matter
		return only[0], true
	}
	t.hashLabels(b, i)
	position, _, ok = t.targets.closest(at.hash, t.labelHashes)
	if ok {
		return position, true
	}
	// No target fits, or several fit equally well. The series joins the others that have no `up`, until its timestamps
	// show where it belongs.
	if position, ok = t.targets.find(at.hash, nil); ok {
		return position, true
	}
	return t.addTarget(at, nil)
}

// targetOfUp returns the target that has exactly the labels that were read last, and adds it if it is new. Those are
// the labels of an `up` in t.labelHashes. Adding a target raises siblings in the other targets with the same job and
// instance, which causes their series to be placed again. ok is false if there is no memory.
func (t *Table) targetOfUp(at address) (position uint32, ok bool) {
	labels := append([]uint64{}, t.labelHashes...)
	if position, ok = t.targets.find(at.hash, labels); ok {
		return position, true
	}
	hasRoom := t.charge(int64(len(labels)) * labelBytes)
	if !hasRoom {
		return 0, false
	}
	siblings := t.targets.siblingsAt(at.hash)
	if len(siblings) == 1 && t.targets.list[siblings[0]].labels == nil {
		t.targets.setLabels(siblings[0], labels) // its first series have come before it
		return siblings[0], true
	}
	if len(siblings) > 0 { // it is a further target of its job and instance, such as another path of a kubelet
		t.targets.byAddress[at.hash].added++
	}
	if position, ok = t.addTarget(at, labels); ok {
		t.targets.list[position].siblingsOffset += uint16(len(siblings))
	}
	return position, ok
}

// countShared counts the values that two sorted lists both have.
func countShared(a, b []uint64) (shared int) {
	for _, value := range a {
		for len(b) > 0 && b[0] < value {
			b = b[1:]
		}
		if len(b) > 0 && b[0] == value {
			shared++
		}
	}
	return shared
}

// placeAgain moves a known series to a target that has been added at its address, if its labels fit that one better. A
// series whose timestamps have matched its present target moves only if it has all labels of the new one.
func (t *Table) placeAgain(r *row, b Body, i int) {
	g := t.targetOf(r)
	r.siblings = g.siblings()
	if r.has(isUp) { // it defines its target
		return
	}
	if r.has(hasTargetLabels) && len(g.labels) == g.set.mostLabels { // only a target with more labels could fit better
		return
	}
	at := t.readLabels(b, i)
	position, isExact, ok := t.targets.closest(at.hash, t.labelHashes)
	if ok && (isExact || !r.has(isScraped)) {
		t.moveRow(r, position)
	}
	r.set(hasTargetLabels, ok && isExact) // it is then in the target that was found
}

// moment is the time of a scrape by one source.
type moment struct {
	time   int64
	source sourceID
}

// loggedMoment returns the time and source of the series' newest sample in the log.
func (r *row) loggedMoment() moment { return moment{r.last, r.lastBy} }

// seenMoment returns the time and source of the series' newest sample from a standby.
func (r *row) seenMoment() moment { return moment{r.seen, r.seenBy} }

// scrapedAt has the positions, plus one, of the targets that were scraped at a moment. Among thousands of targets it
// is common for two to share a millisecond, and rare for three.
type scrapedAt [2]uint32

// recordMoment records that the `up` of a target has come. placeByTime uses this to find a target by the timestamp of a
// sample. Only the first two targets of each moment are kept.
func (ts *targets) recordMoment(position uint32, at moment) {
	if ts.byMoment == nil {
		ts.byMoment = make(map[moment]scrapedAt)
	}
	scraped := ts.byMoment[at]
	if free := slices.Index(scraped[:], 0); free >= 0 && !slices.Contains(scraped[:], position+1) {
		scraped[free] = position + 1
		ts.byMoment[at] = scraped
	}
}

// indexMoments rebuilds byMoment, which finds a target by the time and source of its `up`, from the scrapes that the
// targets still have. This removes the entries of forgotten scrapes and targets.
func (ts *targets) indexMoments() {
	ts.byMoment = nil
	for position := range ts.list {
		for _, sc := range ts.list[position].scrapes {
			if sc.has(hasUp) {
				ts.recordMoment(uint32(position), moment{sc.time, sc.source})
			}
		}
	}
}

// hasUpAt reports whether a source has sent the target's `up` with exactly this timestamp.
func (g *target) hasUpAt(at moment) bool {
	sc := g.find(at.source, at.time)
	return sc != nil && sc.has(hasUp)
}

// isGoneAt reports whether a source had removed the target before a moment.
func (g *target) isGoneAt(at moment) bool {
	p := g.presenceOf(at.source)
	return p.hasRemoved && p.newest() < at.time
}

// placeByTime moves a series to another target if its timestamps match exactly one target's `up`, and not its present
// target's. That corrects series whose labels are ambiguous. now is the moment of the series' next sample. Its newest
// samples in the log and from a standby are compared too.
func (t *Table) placeByTime(r *row, now moment) {
	g := t.targetOf(r)
	hasSiblings := g.siblings() > 0 // such as the paths of a kubelet
	hasNoUp := g.labels == nil      // honor_labels may have overwritten its job or instance
	// A series without the `instance` of its target outlives that target, and continues in the pod that replaces it.
	hasOutlived := g.isGoneAt(now) && r.has(isScraped) && r.lastBy != 0 && !g.hasUpAt(r.loggedMoment())
	if !hasSiblings && !hasNoUp && !hasOutlived {
		return
	}
	if r.has(isUp | isRule | isAlert) { // an `up` defines its target, and rules belong to no scrape
		return
	}
	if len(t.targets.byMoment) == 0 { // the group sends no `up` to compare with
		return
	}
	if g.hasUpAt(now) { // the series is where it belongs
		return
	}
	logged := r.loggedMoment()
	seen := r.seenMoment()
	// Among the few targets of an address, one matching timestamp is enough.
	isSibling := func(other *target) bool { return other.address == g.address }
	for _, at := range [...]moment{now, logged, seen} {
		if r.step != 0 { // the series has an interval of its own, so one match would be chance
			break
		}
		if r.has(isScraped) && at != now { // its earlier samples have matched its present target
			break
		}
		if position, ok := t.onlyTargetAt(at, isSibling); ok {
			t.moveRow(r, position)
			return
		}
	}
	if r.has(isScraped) && !hasOutlived { // its timestamps have confirmed its present target
		return
	}
	// Among all targets, a match may be a coincidence that repeats in every interval. So the samples of two servers
	// must match, because they scrape at unrelated times. After a fill or a switchover, both may be from one server.
	areBothOfCurrent := logged.source == t.current && seen.source == t.current
	if logged == seen || areBothOfCurrent {
		return
	}
	fitsSeen := func(other *target) bool { return (hasNoUp || hasOutlived || isSibling(other)) && other.hasUpAt(seen) }
	if position, ok := t.onlyTargetAt(logged, fitsSeen); ok {
		t.moveRow(r, position)
	}
}

// onlyTargetAt returns the position of the target whose `up` has the given timestamp and source, and for which fits is
// true. ok is false unless there is exactly one. byMoment stores positions plus one, so that 0 can mean "none".
func (t *Table) onlyTargetAt(at moment, fits func(*target) bool) (position uint32, ok bool) {
	for _, candidate := range t.targets.byMoment[at] {
		if candidate == 0 || !fits(&t.targets.list[candidate-1]) {
			continue
		}
		if ok { // a second target fits, so the timestamp cannot decide
			return 0, false
		}
		position = candidate - 1
		ok = true
	}
	return position, ok
}

// moveRow moves a series to another target. The samples of the series that the table still knows are then counted for
// that target.
//
// Suppose that a shard delivers cAdvisor's series before their `up`, so they are assigned to the kubelet's other path.
// Unless their samples move too, cAdvisor's scrapes would never look complete, and the other path's scrapes would look
// complete too early.
func (t *Table) moveRow(r *row, position uint32) {
	if position == r.target {
		return
	}
	from := t.targetOf(r)
	to := &t.targets.list[position]
	r.target = position
	t.moveHeld(r, from, to)
	to.isUsed = true
	t.addToSketch(r)
	r.siblings = to.siblings()
	r.step = 0 // its times only seemed to be its own, since they were compared with the wrong scrapes
	r.flags &^= isScraped | hasOwnTimes | hasTargetLabels
	move := func(source sourceID, s wire.Reading) {
		sc := to.find(source, s.Time)
		if sc == nil { // the new target has no scrape at that time; a later sample will classify the series
			return
		}
		if s.Kind == wire.StaleMarker && !r.has(isScraped) { // a marker has a scrape's time even if the values do not
			return
		}
		t.recordScraped(r)
		if was := from.find(source, s.Time); was != nil && s.Kind == wire.Scraped && !r.has(isReport) {
			was.samples = max(0, was.samples-1) // it was counted for the wrong target's scrape
		}
		t.recordSample(to, sc, r, source, s)
		to.count(sc, r, s.Kind)
	}
	if r.isLive() { // its last value in the log
		move(r.lastBy, wire.Reading{Sample: wire.Sample{Time: r.last, Kind: wire.Scraped}, Value: r.value})
	}
	isSeenHeld := false
	for h := range t.held.all(r) {
		move(t.held.sourceOf(h), h.reading())
		isSeenHeld = isSeenHeld || h.time == r.seen
	}
	// A standby's last sample that the log covers is not held, but has counted for its scrape too. It must move only once.
	isSeenMoved := isSeenHeld || r.seenMoment() == r.loggedMoment()
	if r.seenBy != 0 && !r.has(isSeenEnded) && !isSeenMoved {
		move(r.seenBy, wire.Reading{Sample: wire.Sample{Time: r.seen, Kind: wire.Scraped}, Value: r.seenValue})
	}
}
