package sim

import (
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// knownFault is a fault of the product that is not fixed yet. Its failures are counted, and do not fail a test.
type knownFault struct {
	name  string
	issue int
	// scenario shows it. TestScenarios demands that it still does, so a fix must remove the entry. A fault that needs
	// several causes at once has a seed instead, which may not show it in each run.
	scenario string
	seed     uint64
	// explains says whether the fault is the cause of a failure.
	explains func(v *view, f failure) bool
}

// sortOut returns the failures that no known fault explains, and the names of the known faults that have shown.
func (o *outcome) sortOut(failures []failure) (unknown []failure, shown []string) {
	for _, f := range failures {
		i := slices.IndexFunc(known, func(k knownFault) bool { return f.group != nil && k.explains(o.views[f.group], f) })
		switch {
		case i < 0 || known[i].name == *showKnown:
			unknown = append(unknown, f)
		case !slices.Contains(shown, known[i].name):
			shown = append(shown, known[i].name)
		}
	}
	return unknown, shown
}

func (f failure) is(kinds ...string) bool { return slices.Contains(kinds, f.kind) }

// known has the faults. Of several that explain a failure, the first one counts.
var known = []knownFault{
	{
		// Servers that share no target are deduplicated all the same: their rules, and targets with the same name.
		name: "sites-count-as-a-pair", issue: 43,
		scenario: "three single servers scrape localhost",
		explains: func(v *view, f failure) bool {
			return v.group.isNoPair && f.is(kindSiteLost, kindNotAccepted, kindHole)
		},
	},
	{
		// Targets that share job and instance count as one, whose scrapes seem to have holes.
		name: "shared-job-and-instance", issue: 43,
		scenario: "a healthy pair scrapes a kubelet",
		explains: (*view).isOfNamesakes,
	},
	{
		// A series with a job and an instance of its own belongs to no scrape.
		name: "honor-labels", issue: 43,
		scenario: "the current source cannot reach a pushgateway",
		explains: func(v *view, f failure) bool {
			isPushed := f.sample != nil && f.sample.series.labels.Get("job") == "batch"
			return isPushed && v.group.isFill && !f.is(kindBehind)
		},
	},
	{
		// A spike that only one server sees looks like a wrong clock, and the target loses its fills.
		name: "gauge-named-count", issue: 43,
		scenario: "a gauge is named like a counter",
		explains: func(_ *view, f failure) bool {
			if f.is(kindFalseAlarm + alarmClocks) {
				return slices.Equal(f.alarm.jobs, []string{"db"})
			}
			return f.is(kindHole, kindFalseDown) && f.target.hasCountGauge
		},
	},
	{
		// The product has no such problem. Once it has, readAlarms must raise alarmNoUp for it.
		name: "no-word-without-up", issue: 43,
		scenario: "an allow-list leaves out up",
		explains: func(_ *view, f failure) bool { return f.is(kindNoUpUnreported) },
	},
	{
		// The pause between two rounds of scrapes counts as a silence until the leader has learned it.
		name: "early-silence", issue: 43,
		scenario: "a small healthy pair scrapes once a minute",
		explains: func(v *view, f failure) bool { return f.is(kindNoCause+fsm.ReasonSilence) && v.isEarly(f.at) },
	},
	{
		// The leader learns that pause from `up`.
		name: "silence-without-up", issue: 43,
		scenario: "a small healthy pair without up scrapes once a minute",
		explains: func(v *view, f failure) bool {
			return f.is(kindNoCause+fsm.ReasonSilence) && v.group.keeps == keepsNoReport
		},
	},
	{
		// A server lacks the targets that it has not scraped yet.
		name: "starting-server-lacks", issue: 43,
		scenario: "a third server starts",
		explains: func(v *view, f failure) bool {
			return f.is(kindFalseAlarm+alarmLacks) && v.isStarting(f.alarm.source, f.at)
		},
	},
	{
		// The server that scrapes a pod last seems to have a target that the other one lacks.
		name: "deleted-pod-is-lacked", issue: 43,
		scenario: "twenty pods are deleted",
		explains: func(v *view, f failure) bool {
			isAlarm := f.is(kindFalseAlarm+alarmLacks) && slices.Equal(f.alarm.jobs, []string{"pods"})
			return (isAlarm || f.is(kindNoCause+fsm.ReasonPartial)) && v.wasPodDeleted(f.at)
		},
	},
	{
		// With fewer targets the pause between two rounds of scrapes grows, and counts as a silence.
		name: "deleted-pod-makes-silence", issue: 43,
		scenario: "twenty pods are deleted",
		explains: func(v *view, f failure) bool { return f.is(kindNoCause+fsm.ReasonSilence) && v.wasPodDeleted(f.at) },
	},
	{
		// A server that federates more often than the other one scrapes sends each `up` twice.
		name: "federation-looks-like-two-servers", issue: 43,
		scenario: "a healthy pair federates a server that scrapes less often",
		explains: func(v *view, f failure) bool {
			isRepeated := func(t *target) bool { return t.upstream != nil && t.upstream.interval > t.interval }
			return f.is(kindFalseAlarm+alarmTwice) && slices.ContainsFunc(v.group.targets, isRepeated)
		},
	},
	{
		// The estimates of two equal rates stay more than a tenth apart, in a group with a single target.
		name: "rates-of-a-small-group", issue: 43,
		scenario: "a healthy pair federates a server that scrapes less often",
		explains: func(v *view, f failure) bool { return f.is(kindFalseAlarm+alarmRate) && len(v.group.targets) == 1 },
	},
	{
		// Long and short distances between a source's scrapes alternate if every third one fails, or if the source is
		// current only half of the time.
		name: "gaps-look-like-two-servers", issue: 43,
		seed: 27,
		explains: func(v *view, f failure) bool {
			if !f.is(kindFalseAlarm + alarmTwice) {
				return false
			}
			from := f.at - 3*time.Minute
			wasShort := func(t tenure) bool { return t.from > from && t.until < f.at }
			return slices.ContainsFunc(v.tenures(), wasShort) || v.happened(eventSlowScrapes, from, f.at)
		},
	},
	{
		// A scrape without scrape_duration_seconds counts as read at once.
		name: "unknown-duration", issue: 43,
		scenario: "an allow-list leaves out the durations of slow scrapes",
		explains: func(v *view, f failure) bool {
			isOfOrder := f.is(kindFalseAlarm+alarmClocks, kindHole, kindFalseDown, kindFall)
			return isOfOrder && v.group.keeps == keepsUp && v.wasSlow(f.target, f.at)
		},
	},
	{
		// Without scrape_samples_post_metric_relabeling, a scrape in which a series has ended looks like a part of one.
		name: "unknown-size", issue: 43,
		scenario: "an allow-list leaves out the sizes of scrapes that shrink",
		explains: func(v *view, f failure) bool {
			return f.is(kindHole, kindFalseDown) && v.group.keeps == keepsUp && v.hasShrunk(f.target, f.at)
		},
	},
	{
		// The standby's failure comes after the current source's next scrape, and its good scrape before that counts.
		name: "outage-without-witness", issue: 43,
		scenario: "both servers fail one scrape of 5 s, with default queues",
		explains: func(v *view, f failure) bool { return f.is(kindHiddenOutage) && v.hasLateWitness(f.sample) },
	},
	{
		// `up` = 0 has got 204, and waits for its witness in the leader's memory.
		name: "outage-lost-with-leader", issue: 43,
		scenario: "the leader changes while an outage of all targets waits for its witness",
		explains: func(v *view, f failure) bool { return f.is(kindHiddenOutage) && v.isMarkerLost(f.sample) },
	},
	{
		// A healthy standby sends a scrape up to batch_send_deadline later, and the current source does not wait for it.
		name: "standby-is-a-deadline-late", issue: 43,
		scenario: "the current source fails one scrape of 5 s, with default queues",
		explains: func(v *view, f failure) bool {
			isSlowQueue := func(s *server) bool { return s.deadline > f.target.interval*4/10 }
			return f.withheld == lateStandby && slices.ContainsFunc(v.group.servers, isSlowQueue)
		},
	},
	{
		// The alerts and rules of a new source begin at the switchover, by the leader's clock and not by its own.
		name: "rules-of-a-clock-behind", issue: 43,
		scenario: "a server whose clock is behind takes over with rules of its own",
		explains: func(v *view, f failure) bool {
			isOfRule := f.is(kindMissing) && f.sample.scrape == nil
			return isOfRule && f.sample.from.skew < -guard && v.currentAt(f.at) != f.sample.from
		},
	},
	{
		// The storage refuses a repeat of a thousand series, and good samples become dead letters with it, those of
		// other groups too.
		name: "large-repeat-in-own-words", issue: 44,
		seed: 5,
		explains: func(v *view, f failure) bool {
			isLarge := func(t *target) bool { return t.width > 0 }
			hasLarge := slices.ContainsFunc(v.groups, func(g *group) bool { return slices.ContainsFunc(g.targets, isLarge) })
			return f.is(kindUndelivered) && hasLarge && v.storage.ownWords && v.counters.DeadLetter > 0
		},
	},
	{
		// The failing tenants that get no lane hold up the healthy ones.
		name: "more-tenants-than-lanes", issue: 44,
		seed:     1014,
		explains: func(v *view, f failure) bool { return f.is(kindBehind) && v.lasting == lastsManyTenants },
	},
}

// hasScrape says whether a server has begun such a scrape of a target between two moments. nil stands for any target.
func (v *view) hasScrape(t *target, from, to time.Duration, is func(*scrape) bool) bool {
	for _, s := range v.group.servers {
		for scraped, list := range s.scrapes {
			isMatch := func(sc *scrape) bool { return sc.began >= from && sc.began <= to && is(sc) }
			if (t == nil || t == scraped) && slices.ContainsFunc(list, isMatch) {
				return true
			}
		}
	}
	return false
}

// wasSlow says whether a good scrape of a target took seconds, in the time for which the product remembers that.
func (v *view) wasSlow(t *target, at time.Duration) bool {
	isSlow := func(sc *scrape) bool { return sc.isGood && sc.takes > time.Second }
	return v.hasScrape(t, at-6*time.Minute, at+time.Minute, isSlow)
}

// hasShrunk says whether one of the last good scrapes of a target had fewer series than the scrape before it.
func (v *view) hasShrunk(t *target, at time.Duration) bool {
	return v.hasScrape(t, at-max(2*time.Minute, 5*t.interval), at+t.interval, func(sc *scrape) bool {
		isEnd := func(m *sample) bool { return m.series.kind == churn && m.isMarker() }
		return sc.isGood && slices.ContainsFunc(sc.samples, isEnd)
	})
}

// hasLateWitness says whether another server's failure around a failed scrape came after the next scrape of its server.
func (v *view) hasLateWitness(m *sample) bool {
	return slices.ContainsFunc(v.group.servers, func(s *server) bool {
		before, after := s.around(m.series.target, m.time)
		isLateFailure := func(sc *scrape) bool { return sc != nil && !sc.isGood && v.isLateForNext(sc, m) }
		return s != m.from && (isLateFailure(before) || isLateFailure(after))
	})
}

// isOfNamesakes says whether a failure concerns a target that shares its job and instance with another one.
func (v *view) isOfNamesakes(f failure) bool {
	g := v.group
	if !g.isFill || f.is(kindBehind) {
		return false
	}
	if f.target != nil {
		return g.hasNamesake(f.target)
	}
	isOfTargets := f.is(kindFalseAlarm+alarmMissed, kindFalseAlarm+alarmClocks, kindFalseAlarm+alarmLacks)
	return isOfTargets && slices.ContainsFunc(g.targets, func(t *target) bool {
		return g.hasNamesake(t) && (f.alarm.jobs == nil || slices.Equal(f.alarm.jobs, []string{t.job}))
	})
}

// isEarly says whether the leader has heard the group for less than two minutes at a moment.
func (v *view) isEarly(at time.Duration) bool {
	const learning = 2 * time.Minute
	hasNewLeader := v.happened(eventLeader, at-learning, at) || v.happened(eventBufferLost, at-learning, at)
	return hasNewLeader || at < v.tenures()[0].from+learning
}

// isStarting says whether a server has started so shortly before a moment that it may not have sent each target yet.
func (v *view) isStarting(name string, at time.Duration) bool {
	const starting = discoveryDelay + time.Minute + 20*time.Second
	s := v.group.findServer(name)
	return at < s.startsAt+starting || slices.ContainsFunc(v.story, func(e event) bool {
		return e.kind == eventRestart && e.server == s && at >= e.until && at < e.until+starting
	})
}

// wasPodDeleted says whether a pod was deleted in the last scrapes before a moment.
func (v *view) wasPodDeleted(at time.Duration) bool {
	return slices.ContainsFunc(v.group.targets, func(t *target) bool {
		return t.deleted > 0 && t.deleted <= at && at < t.deleted+maxLag+2*t.interval
	})
}
