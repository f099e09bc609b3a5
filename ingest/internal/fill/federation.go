package fill

import "slices"

// A pair federates every 15 s a server that scrapes every 10 s. Each of the two gets two of three scrapes, so the
// distances alternate between 10 s and 20 s, and the other one often has the scrape in between. Neither has missed
// anything. That happens whenever the federating interval lies between one and two of the federated ones.
//
// A federated target is known by a scrape that two sources have with the same time. The target that federates it has no
// samples with the times of its own scrapes.

// federatingMax bounds the targets that are remembered as federating. Only their intervals matter.
const federatingMax = 16

func (g *target) mayFederate() bool {
	hasSamples := g.fullness.now.samples > 0 || g.fullness.before.samples > 0
	return !hasSamples && slices.ContainsFunc(g.sources, presence.isUp)
}

// recordFederation learns from a scrape of the target at a position, when its first sample or its `up` has come.
func (ts *targets) recordFederation(position uint32, sc *scrape) {
	g := &ts.list[position]
	if g.mayFederate() && !slices.Contains(ts.federating, position) {
		ts.federating = slices.DeleteFunc(ts.federating, func(at uint32) bool { return !ts.list[at].mayFederate() })
		if len(ts.federating) < federatingMax {
			ts.federating = append(ts.federating, position)
		}
	}
	other := g.after(sc.time, func(other *scrape) bool { return other.source != sc.source || other.time > sc.time })
	if other != nil && other.time == sc.time {
		g.sharesTimes = true
	}
	g.step.isThinned = g.sharesTimes && slices.ContainsFunc(ts.federating, func(at uint32) bool {
		return at != position && ts.list[at].mayThin(g)
	})
}

// mayThin says whether a target may federate another one, and leave out some of its scrapes.
func (g *target) mayThin(federated *target) bool {
	own, other := g.step.measured(), federated.step.measured()
	return g.mayFederate() && (own == 0 || own > other+other/16 && own < 2*other)
}
