package sim

import "slices"

// This file says where a sample belongs, by these rules alone:
//
//   - A destination owes the samples that the log accepts while it is configured, and that its rules keep at that time.
//     No other sample may reach it.
//   - A backlog is sent with the present settings. So it may go to a later account, or be dropped by a later rule.
//   - The exception is a moved series, which another destination keeps now but did not then. The former account must still
//     get its backlog. If that account is replaced, other than by a reload, the backlog is listed as a gap.
//   - A destination is known by its login, whatever its name. A destination that is removed keeps its backlog.

// route says what one destination must and may do with a sample.
type route struct {
	name   string  // the last one of the destination
	places []place // where it may arrive
	isOwed bool    // it must arrive at one of them
	// mustConvert says that custom buckets count only as classic series.
	mustConvert bool

	id int
	// The versions from first to last were in force while the sample may have been waiting.
	first, last int
	givenUpBy   []int // the versions that have replaced the account while the series had moved
}

// versionOf returns the version that was in force when the log accepted a sample.
func (w *world) versionOf(p loggedPoint) int {
	n := len(w.versions) - 1
	for w.versions[n].index >= p.index {
		n--
	}
	return n
}

func (w *world) routeOf(id int, g *group, s *series, p loggedPoint) route {
	n := w.versionOf(p)
	r := route{id: id, first: n, last: n}
	then := w.versions[n].entries
	e := then.find(id)
	if e == nil {
		return r
	}
	r.name = w.lastNameOf(id)
	r.isOwed = e.keeps(s)
	r.mustConvert = e.convertsBuckets || e.withoutNative
	if !r.isOwed {
		return r
	}
	r.places = []place{e.placeFor(g)}
	for ; r.last+1 < len(w.versions) && w.versions[r.last+1].cursors[e.name] < p.index; r.last++ {
		before, next := e, w.versions[r.last+1].entries
		if e = next.find(id); e == nil {
			break
		}
		switch {
		case e.keeps(s):
			asThen := e.placeFor(g) // if it moves later
			asThen.label = then.find(id).label
			r.places = append(r.places, e.placeFor(g), asThen)
		case !next.hasTaker(then, s):
			r.isOwed = false
		case !e.hasAccountOf(before):
			r.givenUpBy = append(r.givenUpBy, r.last+1)
		}
	}
	return r
}

func (w *world) lastNameOf(id int) (name string) {
	for _, v := range w.versions {
		if e := v.find(id); e != nil {
			name = e.name
		}
	}
	return name
}

// destinationIDs returns the ids of all entries that the world has had.
func (w *world) destinationIDs() (ids []int) {
	for _, v := range w.versions {
		for _, e := range v.entries {
			if !slices.Contains(ids, e.id) {
				ids = append(ids, e.id)
			}
		}
	}
	return ids
}
