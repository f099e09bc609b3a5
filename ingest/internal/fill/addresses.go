package fill

import "github.com/highlander-io/highlander/fsm/wire"

// A server without a name is known by its address, so behind several proxies it looks like several sources. They give
// themselves away: each brings other series of the same scrape. Equal times alone prove nothing, because two servers
// that federate have them too, but these bring the same samples.

// split is the last scrape of a target that has come from the current source and from another address.
type split struct {
	time       int64
	source     sourceID
	hasRepeats bool // both have brought the same sample, or each an `up`
}

// splits counts the scrapes that a source has split with the current one.
type splits struct{ complementary, repeated uint8 }

// detectSplitScrape looks whether another address has sent a part of the same scrape as this sample. It must see the
// sample before its row does.
func (t *Table) detectSplitScrape(r *row, from sourceID, at int64) {
	g := t.targetOf(r)
	if g.split.source != 0 && at > g.split.time { // the next scrape has begun, so all shards of the last have had their time
		t.source(g.split.source).splits.add(g.split.hasRepeats)
		t.hasAddresses = t.hasAddresses || t.isAddressOfCurrent(g.split.source)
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
		if !t.source(standby).isUnnamed {
			continue
		}
		if at > g.split.time {
			g.split = split{time: at, source: standby}
		}
		ofOther := moment{at, other}
		isRepeat := r.loggedMoment() == ofOther || r.seenMoment() == ofOther
		isSecondUp := r.has(isUp) && g.scrapes[i].has(hasUp) // a scrape has one, whatever labels its server adds
		if (isRepeat || isSecondUp) && at == g.split.time {
			g.split.hasRepeats = true
		}
	}
}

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

// isAddressOfCurrent says whether a source is the current one under another address. Retries cause a few repeats.
func (ss *sourceList) isAddressOfCurrent(id sourceID) bool {
	s := ss.source(id).splits
	return id != ss.current && s.complementary > s.repeated
}

// looksForAddresses says whether the current source may have another address.
func (ss *sourceList) looksForAddresses() bool {
	return ss.current != 0 && ss.source(ss.current).isUnnamed
}

// swapAddresses lets the former source be an address of the new one, if that was an address of the former.
func (ss *sourceList) swapAddresses(former sourceID) {
	if former != 0 && ss.current != 0 {
		ss.source(former).splits = ss.source(ss.current).splits
	}
	ss.reviewAddresses()
}

// reviewAddresses notices that no source is an address of the current one any more.
func (ss *sourceList) reviewAddresses() {
	ss.hasAddresses = false
	for i := range ss.sources {
		ss.hasAddresses = ss.hasAddresses || ss.isAddressOfCurrent(sourceID(i+1))
	}
}

// admitBesideAddresses is admitSample for a source that has other addresses. Nothing can stand for its samples, and
// nothing contradicts them.
func (a *admission) admitBesideAddresses(r *row, s *inspected) bool {
	a.applyHeld(r, s.Time, &s.Reading, a)
	if s.Time <= r.last {
		return r.lastBy == a.current && s.Time == r.last
	}
	g := a.targetOf(r)
	if sc := g.find(a.current, s.Time); sc != nil && s.Kind == wire.Scraped {
		a.take(g, sc, false)
	}
	r.recordLogged(g, a.current, s.Reading)
	return true
}
