package fill

import "slices"

// Suppose that a pair federates every 15 s from a server that scrapes every 10 s. Each replica gets two out of three
// scrapes, so its samples are alternately 10 s and 20 s apart, and the other replica often has the scrape in between.
// Neither has missed anything. This happens whenever the federation interval is between one and two scrape intervals.
//
// A federated target is recognized by a scrape that has the same timestamp in two sources. The target that federates it
// has no samples with the timestamps of its own scrapes.

// federatingMax bounds the targets that are remembered as federating. Only their intervals matter.
const federatingMax = 16

// mayFederate reports whether a target looks like a /federate endpoint: some source scrapes it successfully, but no
// recent sample has the timestamp of its scrapes, because federated samples keep their original timestamps.
func (g *target) mayFederate() bool {
	hasSamples := g.fullness.now.samples > 0 || g.fullness.before.samples > 0
	return !hasSamples && slices.ContainsFunc(g.sources, presence.isUp)
}

// recordFederation updates what is known about federation from a scrape of the target at position. It is called when
// the scrape's first sample or its `up` arrives. If two sources have had a scrape of the target with the same
// timestamp, and some federating target has an interval that would skip scrapes, the target is marked as thinned. Its
// interval then counts as 1.5 times as long, so that a skipped scrape is not a hole.
func (ts *targets) recordFederation(position uint32, sc *scrape) {
	g := &ts.list[position]
	if g.mayFederate() && !slices.Contains(ts.federating, position) {
		// This target looks like a /federate endpoint. It is listed in place of those that no longer do.
		ts.federating = slices.DeleteFunc(ts.federating, func(at uint32) bool { return !ts.list[at].mayFederate() })
		if len(ts.federating) < federatingMax {
			ts.federating = append(ts.federating, position)
		}
	}
	other := g.after(sc.time, func(other *scrape) bool { return other.source != sc.source || other.time > sc.time })
	if other != nil && other.time == sc.time { // two servers have the same timestamp, so both have it from a third
		g.looksFederated = true
	}
	// It is not known through which endpoint the target is federated, so any that skips scrapes counts.
	g.step.isThinned = g.looksFederated && slices.ContainsFunc(ts.federating, func(at uint32) bool {
		return at != position && ts.list[at].mayThin(g)
	})
}

// mayThin reports whether a target may federate another one, and leave out some of its scrapes. That happens if g's
// interval is between one and two intervals of the federated target, and is assumed while g's interval is unknown.
func (g *target) mayThin(federated *target) bool {
	own, other := g.step.measured(), federated.step.measured()
	return g.mayFederate() && (own == 0 || own > other+other/16 && own < 2*other)
}
