package sim

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/prometheus/prometheus/model/value"

	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
)

const (
	kindAccountLacks = "account: a sample that is meant for it does not arrive"
	kindUnreported   = "account: refused samples are not counted and reported"
	kindLeak         = "account: it gets a sample that is not meant for it"
	kindSentTwice    = "account: it stores a sample twice, without a fault"
	kindUnendedForm  = "account: a converted histogram does not end"
)

// origin is a series of a source from which a stored one comes, unchanged or as a part of a converted histogram.
type origin struct {
	group  *group
	series *series
	part   classicPart
}

// delivery is what a failure of an account is about.
type delivery struct {
	route
	origin
	logged  loggedPoint
	address address // of a leak
	arrival arrival // the same
}

// checkAccounts compares what each account has got with the routes of the samples that the log has accepted.
func (o *outcome) checkAccounts() {
	origins := map[string][]origin{}
	for _, g := range o.groups {
		for key, s := range g.series {
			origins[key] = append(origins[key], origin{g, s, classicPart{factor: 1}})
			for _, part := range s.parts() {
				origins[part.keyFor(s.labels)] = append(origins[part.keyFor(s.labels)], origin{g, s, part})
			}
		}
	}
	for _, id := range o.destinationIDs() {
		o.checkArrived(id)
	}
	for a, list := range o.accounts.arrivals {
		o.checkMeant(a, list, origins[a.key])
	}
	o.checkQuantiles(origins)
}

// parts returns the classic series into which a series may be converted.
func (s *series) parts() []classicPart {
	if s.form == customForm {
		return classicParts
	}
	return nil
}

func (o *outcome) blameDelivery(d delivery, why excuse, kind, format string, args ...any) {
	o.record(failure{kind: kind, group: d.group, delivery: &d, at: d.logged.at}, why, format, args...)
}

// checkArrived checks that each sample that a destination owes is stored, or else counted and reported.
func (o *outcome) checkArrived(id int) {
	refused := map[string][]delivery{}
	for _, g := range o.groups {
		for key, s := range g.series {
			if id == 0 && s.form == 0 { // checkDelivered compares these with the direct storage
				continue
			}
			var partKeys []string
			for _, part := range s.parts() {
				partKeys = append(partKeys, part.keyFor(s.labels))
			}
			for _, p := range o.logged[key] {
				d := delivery{route: o.routeOf(id, g, s, p), origin: origin{group: g, series: s}, logged: p}
				endsCustomBuckets := s.form == customForm && value.IsStaleNaN(p.value)
				switch {
				case !d.isOwed || o.hasArrived(d, partKeys) || o.isStranded(d) || o.isListedAsMoved(d):
				case o.mayBeRefused(d) && (!endsCustomBuckets || !o.isStoredUnconverted(d)):
					refused[d.name] = append(refused[d.name], d)
				case endsCustomBuckets && o.endsOnlyBuckets(d, partKeys):
					o.excused[standIn]++
				case endsCustomBuckets:
					o.blameDelivery(d, o.excuseForUnendedForm(d), kindUnendedForm, "%s: %s at %v", d.name, key, momentOf(p.time))
				case s.form != 0 && o.isPassedByOtherForm(d) && !o.isFilledInOtherForm(d) && o.hasInterval(d, partKeys):
					o.excused[passedForm]++
					refused[d.name] = append(refused[d.name], d)
				default:
					o.blameDelivery(d, excuseIf(o.isFilledInOtherForm(d), standIn), kindAccountLacks, "%s does not deliver %s at %v to %v; %+v",
						d.name, key, momentOf(p.time), d.places, o.destinations[d.name])
				}
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(refused)) {
		o.checkRefusalsAreCounted(refused[name])
	}
}

// hasArrived reports whether one of the sample's places has it. partKeys are the classic series of custom buckets.
func (o *outcome) hasArrived(d delivery, partKeys []string) bool {
	isMarker := value.IsStaleNaN(d.logged.value)
	has := func(key string, p point) bool {
		return slices.ContainsFunc(d.places, func(at place) bool {
			a := address{at, key}
			return hasPoint(o.accounts.stored[a], p) || o.isDroppedWith2xx(a, d.series, p) ||
				isMarker && d.series.form != 0 && !isOpenAt(o.accounts.stored[a], p.time)
		})
	}
	isConverted := len(partKeys) > 0
	for i, key := range partKeys {
		isConverted = isConverted && has(key, classicParts[i].of(d.logged.point))
	}
	switch {
	case len(partKeys) == 0:
		return has(d.series.key, d.logged.point)
	case isMarker:
		return isConverted && has(d.series.key, d.logged.point)
	}
	return isConverted || !d.mustConvert && has(d.series.key, d.logged.point)
}

// hasInterval reports whether one of the sample's places has a value within half an interval of it, in each of its
// series. partKeys are the classic series of custom buckets.
func (o *outcome) hasInterval(d delivery, partKeys []string) bool {
	if len(partKeys) == 0 {
		partKeys = []string{d.series.key}
	}
	isNear := func(p point) bool {
		distance := max(p.time-d.logged.time, d.logged.time-p.time)
		return !value.IsStaleNaN(p.value) && distance <= d.series.target.interval.Milliseconds()/2
	}
	return slices.ContainsFunc(d.places, func(at place) bool {
		lacks := func(key string) bool { return !slices.ContainsFunc(o.accounts.stored[address{at, key}], isNear) }
		return !slices.ContainsFunc(partKeys, lacks)
	})
}

// isStoredUnconverted reports whether one of the sample's places has it under its own name, so that it was not refused.
func (o *outcome) isStoredUnconverted(d delivery) bool {
	return slices.ContainsFunc(d.places, func(at place) bool {
		return hasPoint(o.accounts.stored[address{at, d.series.key}], d.logged.point)
	})
}

// isFilledInOtherForm reports whether a sample is a stale marker of a classic series, while a fill has replaced the marker
// of the same histogram's custom buckets. The converted fill then continues the series.
func (o *outcome) isFilledInOtherForm(d delivery) bool {
	if d.series.form != classicForm || !value.IsStaleNaN(d.logged.value) {
		return false
	}
	for _, s := range d.group.series {
		if s.target == d.series.target && s.form == customForm && o.isContinuedInLog(s.key, d.logged.time) {
			return true
		}
	}
	return false
}

// endsOnlyBuckets reports whether a stale marker of custom buckets has ended all buckets, while fills of the classic
// form continue _sum and _count. That happens while the servers label a target's buckets differently.
func (o *outcome) endsOnlyBuckets(d delivery, partKeys []string) bool {
	isRespelled := func(s *series) bool { return s.kind == respelled }
	if !slices.ContainsFunc(slices.Collect(maps.Values(d.group.series)), isRespelled) {
		return false
	}
	return slices.ContainsFunc(d.places, func(at place) bool {
		isOpen := func(key string) bool { return isOpenAt(o.accounts.stored[address{at, key}], d.logged.time+1) }
		for i, key := range partKeys {
			if isOpen(key) && (classicParts[i].le != "" || !o.isContinuedInLog(key, d.logged.time)) {
				return false
			}
		}
		return slices.ContainsFunc(partKeys, isOpen) && !isOpen(d.series.key)
	})
}

// isContinuedInLog reports whether the log has values of a series on both sides of a time, and no marker between them.
func (o *outcome) isContinuedInLog(key string, ms int64) bool {
	logged := o.logged[key]
	next := slices.IndexFunc(logged, func(p loggedPoint) bool { return p.time >= ms })
	return next > 0 && !value.IsStaleNaN(logged[next-1].value) && !value.IsStaleNaN(logged[next].value)
}

// isOpenAt reports whether the last sample of a series before a time is a value.
func isOpenAt(list []point, ms int64) bool {
	i, _ := slices.BinarySearchFunc(list, ms, func(p point, t int64) int { return cmp.Compare(p.time, t) })
	return i > 0 && !value.IsStaleNaN(list[i-1].value)
}

// isDroppedWith2xx reports whether a storage has confirmed a sample that it would not store from its source either.
func (o *outcome) isDroppedWith2xx(a address, s *series, p point) bool {
	isDropped := s.isNative() && a.key == s.key && o.remoteAt(a.place).DropsHistograms
	isSent := slices.ContainsFunc(o.accounts.arrivals[a], func(m arrival) bool { return m.time == p.time && (m.accepted || isDropped) })
	return isSent && (isDropped || o.isOutOfOrderInLog(s, p))
}

// isOutOfOrderInLog reports whether the log has another sample of a series at or after a sample's time, before that sample.
func (o *outcome) isOutOfOrderInLog(s *series, p point) bool {
	newest := int64(math.MinInt64)
	for _, other := range o.logged[s.key] {
		if other.time == p.time && newest >= p.time {
			return true
		}
		newest = max(newest, other.time)
	}
	return false
}

// isStranded reports whether a sample is in the backlog of a name that is no longer configured, which the status shows.
func (o *outcome) isStranded(d delivery) bool {
	state := o.destinations[d.name]
	lowest, _ := state.LowestCursor()
	isConfigured := slices.ContainsFunc(o.inForce(), func(e entry) bool { return e.name == d.name })
	return !isConfigured && lowest.Cursor < d.logged.index
}

// isListedAsMoved reports whether a gap has a sample of a moved series whose former account was replaced. A reload may do
// that only to samples that are in transit.
func (o *outcome) isListedAsMoved(d delivery) bool {
	isReplaced := slices.ContainsFunc(d.givenUpBy, func(n int) bool {
		v := o.versions[n]
		return v.way != byReload || d.logged.at >= v.began-5*time.Second || o.hadWrongClock(d.group)
	})
	return isReplaced && slices.ContainsFunc(o.gaps, func(g fsm.GapRecord) bool {
		isOfGroup := g.Group == nil || *g.Group == d.group.id
		return g.Cause == fsm.CauseMoved && isOfGroup && (g.From <= d.logged.time && d.logged.time <= g.To || o.hadWrongClock(d.group))
	})
}

// mayBeRefused reports whether a storage, or sample_age_limit, has a reason to refuse a sample.
func (o *outcome) mayBeRefused(d delivery) bool {
	p := d.logged
	return p.isLate || o.isOutOfOrderInLog(d.series, p.point) || o.hadWrongClock(d.group) || d.id == 0 && o.hasExpired(d.series.key, p.point)
}

// checkRefusalsAreCounted checks that a destination has as many dead letters, dropped and waiting samples as it lacks.
func (o *outcome) checkRefusalsAreCounted(lost []delivery) {
	var counted uint64
	for name, state := range o.destinations {
		isOfEntry := func(v version) bool { e := v.find(lost[0].id); return e != nil && e.name == name }
		if slices.ContainsFunc(o.versions, isOfEntry) {
			counted += countLosses(state)
		}
	}
	if counted < uint64(len(lost)) {
		d := slices.MaxFunc(lost, func(a, b delivery) int { return len(a.givenUpBy) - len(b.givenUpBy) }) // a move may be the cause
		o.blameDelivery(d, noExcuse, kindUnreported, "%s lacks %d samples, such as %s at %v; %+v",
			d.name, len(lost), d.series.key, momentOf(d.logged.time), o.destinations[d.name])
	}
}

func countLosses(d fsm.Destination) uint64 {
	losses := d.DeadLetter + d.Backlog.Samples
	for reason, n := range d.Dropped {
		if reason != egress.DroppedRelabel && reason != egress.DroppedDisabled {
			losses += n
		}
	}
	return losses
}

// checkMeant checks that each sample that was sent to an address is in the log, and may go there.
func (o *outcome) checkMeant(a address, arrivals []arrival, origins []origin) {
	inLog := map[int64][]delivery{}
	for _, from := range origins {
		for _, p := range o.logged[from.series.key] {
			inLog[p.time] = append(inLog[p.time], delivery{origin: from, logged: p})
		}
	}
	ids, copies := o.destinationIDs(), map[int64][]arrival{}
	mayGoThere := func(d delivery) bool {
		return slices.ContainsFunc(ids, func(id int) bool {
			return (id == 0) == a.isMain && slices.Contains(o.routeOf(id, d.group, d.series, d.logged).places, a.place)
		})
	}
	for _, m := range arrivals {
		same := slices.DeleteFunc(slices.Clone(inLog[m.time]), func(d delivery) bool {
			return math.Float64bits(d.part.of(d.logged.point).value) != math.Float64bits(m.value)
		})
		if len(same) == 0 {
			o.fail(kindInvented, nil, m.at, "%v gets %v at %v", a, m.value, momentOf(m.time))
			continue
		}
		d := same[0]
		d.address = a
		d.arrival = m
		if !slices.ContainsFunc(same, mayGoThere) {
			o.blameDelivery(d, noExcuse, kindLeak, "%v gets the sample of %v at %v", a, momentOf(m.time), m.at)
		}
		if !m.accepted || m.isAlone || !o.remoteAt(a.place).IsVictoria { // a probe may be a repeat on purpose
			continue
		}
		// The two forms of a histogram are one sample, but a source may itself repeat a sample.
		sent := len(slices.DeleteFunc(same, func(other delivery) bool { return other.series != d.series }))
		if earlier := copies[m.time]; len(earlier) >= sent && !o.isRepeatExplained(d, earlier[len(earlier)-1], arrivals) {
			o.blameDelivery(d, noExcuse, kindSentTwice, "%v gets the sample of %v at %v and at %v", a, momentOf(m.time), earlier[0].at, m.at)
		}
		copies[m.time] = append(copies[m.time], m)
	}
}

// isRepeatExplained reports whether the manual allows d.arrival to repeat an earlier one of a series' arrivals.
func (o *outcome) isRepeatExplained(d delivery, earlier arrival, all []arrival) bool {
	overtakes := func(e entry) bool { return e.isNewestFirst && (e.id == 0) == d.address.isMain }
	if slices.ContainsFunc(o.versions[0].entries, overtakes) {
		return true // new samples also pass a request that has stalled
	}
	if d.series.target == nil || d.series.target.histogram != bothForms || d.series.form == 0 {
		return o.mayRepeat(d.address, earlier.at, d.arrival.at)
	}
	// A leader sends both forms of the first scrape that it sees, and of a stale marker.
	previous := arrival{point: point{time: math.MinInt64}}
	for _, m := range all {
		if m.accepted && m.time < earlier.time && m.time > previous.time {
			previous = m
		}
	}
	return !previous.accepted || value.IsStaleNaN(earlier.value) || o.mayRepeat(d.address, min(previous.at, earlier.at), d.arrival.at)
}

// mayRepeat reports whether something between two moments may have kept a leader from knowing what it has delivered.
func (o *outcome) mayRepeat(a address, first, again time.Duration) bool {
	r := o.remoteAt(a.place)
	first -= r.Latency + time.Second // other requests were still in flight
	if slices.ContainsFunc(r.ledger.questions, func(at time.Duration) bool { return at >= first && at <= again }) {
		return true
	}
	return slices.ContainsFunc(o.story, func(e event) bool {
		until := e.until
		switch {
		case e.kind == eventOutage, e.kind == eventTeamsOutage: // requests before it may have overtaken one that failed
			until = e.at
		case e.kind == eventResponsesLost:
			until += lagMax + o.deadline
		case slices.Contains([]string{eventChange, eventLeader, eventBufferLost}, e.kind):
		case !slices.Contains([]string{eventLogFails, eventLinkSilent, eventLinkResets}, e.kind) && !(a.isMain && e.isAtMainStorage()):
			return false
		}
		return e.at <= again && until >= first
	})
}

func (e event) isAtMainStorage() bool {
	return slices.Contains([]string{eventHeadDown, lastsTenant, lastsManyTenants, lastsGroup}, e.kind)
}
