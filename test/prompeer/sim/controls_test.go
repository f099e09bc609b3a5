package sim

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"github.com/highlander-io/highlander/fsm"
)

// planting changes the outcome of a healthy pair, at a time before its first fault.
type planting struct {
	*view
	current, standby *server
	target           *target
}

const plantedAt = 80 * time.Second

// next returns a server's first sample of a kind of series after plantedAt.
func (p planting) next(k kind, from *server) *sample {
	var first *sample
	for _, s := range p.seriesOf(p.target, k) {
		for _, m := range between(s.samples, unixMilli(plantedAt), unixMilli(time.Hour)) {
			if m.from == from && (first == nil || m.time < first.time) {
				first = m
			}
		}
	}
	return first
}

// store stores a sample as if its server had sent it with a value.
func (p planting) store(m *sample, value float64) {
	planted, key := *m, m.series.key
	planted.value = value
	m.series.samples = append(m.series.samples, &planted)
	p.remove(m)
	for _, d := range []database{p.outcome.stored, p.direct} {
		d[key] = append(d[key], point{m.time, value})
		slices.SortFunc(d[key], func(a, b point) int { return cmp.Compare(a.time, b.time) })
	}
}

func (p planting) remove(m *sample) {
	for _, d := range []database{p.outcome.stored, p.direct} {
		d[m.series.key] = slices.DeleteFunc(slices.Clone(d[m.series.key]), func(q point) bool { return q.time == m.time })
	}
}

// firstMarker returns the first stored stale marker of the info series.
func (p planting) firstMarker() *sample {
	versions := p.seriesOf(p.target, info)
	slices.SortFunc(versions, func(a, b *series) int { return cmp.Compare(a.samples[0].time, b.samples[0].time) })
	list := p.view.stored[versions[0]]
	return list[len(list)-1]
}

var plantings = map[string]func(p planting){
	kindInvented: func(p planting) {
		m := p.next(gauge, p.current)
		p.outcome.stored[m.series.key][0].value++
		p.direct[m.series.key][0].value++
	},
	kindFall:        func(p planting) { p.store(p.next(counter, p.current), 1) },
	kindTorn:        func(p planting) { m := p.next(bucket, p.standby); p.store(m, m.value) },
	kindTwoVersions: func(p planting) { p.remove(p.firstMarker()) },
	kindLateMarker: func(p planting) {
		log := p.logged[p.firstMarker().series.key]
		log[len(log)-1].at += 10 * time.Second
	},
	kindFalseDown: func(p planting) { p.store(p.next(up, p.current), 0) },
	kindHiddenOutage: func(p planting) {
		m := p.next(up, p.current)
		before, _ := p.standby.around(p.target, m.time)
		p.remove(m)
		m.value, before.isGood = 0, false
	},
	kindFalseRule: func(p planting) {
		m := *p.next(up, p.standby)
		m.series = p.group.findSeries(labels.FromStrings(model.MetricNameLabel, "instance:down:count"), ruleDown, p.target)
		m.series.samples = append(m.series.samples, &m)
		p.store(&m, 1)
	},
	kindHole: func(p planting) {
		m := p.next(counter, p.current)
		for _, later := range between(p.view.stored[m.series], m.time-1, m.time+20_000) {
			p.remove(later)
		}
	},
	kindDouble: func(p planting) { m := p.next(gauge, p.standby); p.store(m, m.value) },
	kindNeedlessFill: func(p planting) {
		m := p.next(report, p.standby)
		p.store(m, m.value)
		p.logged[m.series.key] = append(p.logged[m.series.key], loggedPoint{point{m.time, m.value}, m.acked, 1, false})
	},
	kindFalseAlarm: func(p planting) {
		p.alarms = append(p.alarms, alarm{at: plantedAt, group: p.group.id, kind: alarmLacks})
	},
	kindLateFailover: func(p planting) {
		p.current.arrivals = slices.DeleteFunc(p.current.arrivals, func(at time.Duration) bool {
			return at > 4*time.Minute && at < 5*time.Minute
		})
	},
	kindLatePartial: func(p planting) {
		for _, sc := range p.current.scrapes[p.target] {
			sc.isGood = sc.began < 4*time.Minute
		}
	},
	kindMissing:  func(p planting) { p.remove(p.next(gauge, p.current)) },
	kindLeftOpen: func(p planting) { p.remove(p.firstMarker()) },
	kindUndelivered: func(p planting) {
		p.outcome.stored[p.next(gauge, p.current).series.key] = nil
	},
	kindNoCause: func(p planting) {
		change := fsm.PastSwitchover{At: unixMilli(plantedAt), From: p.current.name, To: p.standby.name, Reason: fsm.ReasonPartial}
		p.switchovers[p.group.id] = append(p.switchovers[p.group.id], change)
	},
	kindBehind:      func(p planting) { clear(p.atEnd) },
	kindUnbalanced:  func(p planting) { p.counters.Delivered-- },
	kindOvercounted: func(p planting) { p.counters.Delivered += p.counters.Accepted },

	kindAccountLacks: func(p planting) { delete(p.accounts.stored, p.atRest(p.next(gauge, p.current).series.key)) },
	kindLeak: func(p planting) {
		own := p.atRest(p.next(gauge, p.current).series.key)
		other := own
		other.User = "other"
		p.accounts.arrivals[other] = p.accounts.arrivals[own]
	},
	kindSentTwice: func(p planting) {
		a := p.atRest(p.next(gauge, p.current).series.key)
		p.accounts.arrivals[a] = slices.Repeat(p.accounts.arrivals[a], 2)
	},
	kindUnendedForm: func(p planting) {
		for a, list := range p.accounts.stored {
			p.accounts.stored[a] = slices.DeleteFunc(list, func(q point) bool { return value.IsStaleNaN(q.value) })
		}
	},
	kindFalseQuantile: func(p planting) {
		for _, byTime := range p.accounts.buckets {
			for _, b := range byTime {
				b.classic["0.01"]++
			}
		}
	},
}

func (p planting) atRest(key string) address {
	return address{p.inForce().find(restID).placeFor(p.group), key}
}

// Each check finds a violation that is planted in a run that passes. So the seeds can fail.
func TestControls(t *testing.T) {
	t.Parallel()
	for _, want := range slices.Sorted(maps.Keys(plantings)) {
		t.Run(want, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				o := newCalmWorld(t).run()
				if failures := o.check(); len(failures) > 0 {
					t.Fatal(o.tell(failures))
				}
				g := o.groups[0]
				p := planting{o.newView(g, o.stored), g.servers[0], g.servers[1], g.targets[0]}
				if o.switchovers[g.id][0].To != p.current.name {
					p.current, p.standby = p.standby, p.current
				}
				plantings[want](p)
				if found := o.check(); !slices.ContainsFunc(found, func(f failure) bool { return strings.HasPrefix(f.kind, want) }) {
					t.Errorf("found only %s", o.tell(found))
				}
			})
		})
	}
}

// newCalmWorld returns one healthy pair, and no faults.
func newCalmWorld(t *testing.T) *world {
	w := newEmptyWorld(t, 1)
	g := w.addGroup("one", &target{job: "app", instance: "t0", interval: 15 * time.Second, versionEvery: time.Minute, histogram: customForm})
	w.addServer(g, "a", true)
	w.addServer(g, "b", true)
	w.build(setup{storage: plainPrometheus, nodes: 1, teams: victoriaMetrics, further: entries{newRest()}})
	return w
}
