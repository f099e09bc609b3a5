package fill

import "github.com/highlander-io/highlander/internal/wire"

// A server without a name is identified by its address, so behind several proxies it looks like several sources. This
// can be detected, because each address delivers different series of the same scrape. Equal timestamps alone are not
// enough: two servers that federate have them too, but they deliver the same samples.

// split is the last scrape of a target that has come from the current source and from another address.
type split struct {
	time       int64
	source     sourceID
	hasRepeats bool // both have sent the same sample, or each has sent an `up`
}

// splits counts the scrapes that a source has split with the current one.
type splits struct{ complementary, repeated uint8 }

// detectSplitScrape checks whether the sample at time at belongs to a scrape that arrives partly from the current
// source and partly from another IP address, and whether both have sent the same sample (g.split). When the target's
// next scrape begins, the result is added to that address's counts, from which isAddressOfCurrent decides whether both
// addresses are one server. It must be called before the sample is recorded in its row.
func (t *Table) detectSplitScrape(r *row, from sourceID, at int64) {
	g := t.targetOf(r)
	if g.split.source != 0 && at > g.split.time { // a new scrape: all shards had time to send the last one
		t.source(g.split.source).splits.add(g.split.hasRepeats)
		t.hasSeveralAddresses = t.hasSeveralAddresses || t.isAddressOfCurrent(g.split.source)
		g.split.source = 0
	}
	for i := g.search(at); i < len(g.scrapes) && g.scrapes[i].time == at; i++ {
		other := g.scrapes[i].source
		if (from == t.current) == (other == t.current) { // exactly one of the two must be the current source
			continue
		}
		standby := from
		if from == t.current {
			standby = other
		}
		if !t.source(standby).isUnnamed { // a source with a name of its own is another server
			continue
		}
		if at > g.split.time { // the first sample that shows this scrape to be split
			g.split = split{time: at, source: standby}
		}
		ofOther := moment{at, other}
		isRepeat := r.loggedMoment() == ofOther || r.seenMoment() == ofOther
		isSecondUp := r.has(isUp) && g.scrapes[i].has(hasUp) // a scrape has one, whatever labels its server adds
		if (isRepeat || isSecondUp) && at == g.split.time {
			// One server sends each sample once. These are two servers with equal timestamps, as when both federate.
			g.split.hasRepeats = true
		}
	}
}

// add counts one scrape that came from two addresses: as repeated if both sent the same sample, as two servers would,
// and otherwise as complementary. Halving the counts lets old evidence fade.
func (s *splits) add(hasRepeats bool) {
	const memory = 64
	if s.complementary+s.repeated >= memory {
		s.complementary /= 2
		s.repeated /= 2
	}
	if hasRepeats {
		s.repeated++
	} else {
		s.complementary++
	}
}

// isAddressOfCurrent reports whether a source is the current one under another address: in most of the scrapes that
// both have sent, they sent different series. A majority is enough, because retries cause a few repeats.
func (ss *sourceList) isAddressOfCurrent(id sourceID) bool {
	s := ss.source(id).splits
	return id != ss.current && s.complementary > s.repeated
}

// looksForAddresses reports whether the current source may have another address. That is possible only if it is
// identified by its address and not by a name.
func (ss *sourceList) looksForAddresses() bool {
	return ss.current != 0 && ss.source(ss.current).isUnnamed
}

// swapAddresses gives the former source the new source's counts of scrapes that the two have split between them. If
// these counts showed both to be one server behind two IP addresses, that is then still known after the switchover.
func (ss *sourceList) swapAddresses(former sourceID) {
	if former != 0 && ss.current != 0 {
		ss.source(former).splits = ss.source(ss.current).splits
	}
	ss.reviewAddresses()
}

// reviewAddresses recomputes hasSeveralAddresses: whether any standby is really the current source under another IP
// address.
func (ss *sourceList) reviewAddresses() {
	ss.hasSeveralAddresses = false
	for i := range ss.sources {
		ss.hasSeveralAddresses = ss.hasSeveralAddresses || ss.isAddressOfCurrent(sourceID(i+1))
	}
}

// admitBesideAddresses reports whether a sample stays in the request of a current source that also sends from other IP
// addresses. All samples come from one server, so none can replace or contradict another, and only their order matters.
// It first writes the series' held samples that are older than s.
func (a *admission) admitBesideAddresses(r *row, s *inspected) bool {
	a.applyHeld(r, s.Time, &s.Reading, a)
	if s.Time <= r.last {
		// A retry of the newest sample is kept. Anything else is out of order, or has come through another address.
		return r.lastBy == a.current && s.Time == r.last
	}
	g := a.targetOf(r)
	if sc := g.find(a.current, s.Time); sc != nil && s.Kind == wire.Scraped { // no scrape competes with it
		a.take(g, sc, false)
	}
	r.recordLogged(g, a.current, s.Reading)
	return true
}
