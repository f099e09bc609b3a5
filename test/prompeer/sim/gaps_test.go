package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

// gapScenario is a situation with the causes of the gaps that it must leave, in order.
type gapScenario struct {
	describe scenario
	causes   []string
}

// restartAll restarts all servers after a while, so that they skip what they have not sent.
func (w *world) restartAll(after, away time.Duration) {
	time.Sleep(after)
	for _, s := range w.servers() {
		w.restartServer(s, away)
	}
}

// catchesUp is a world whose servers keep their samples through an outage of highlander, and then through their own.
func catchesUp(shards int, targets func() []*target) gapScenario {
	return gapScenario{describe: func(w *world, _ *setup) {
		g := w.addPair(shards, targets()...)
		interval := g.targets[0].interval
		w.script = func() {
			time.Sleep(5 * interval)
			w.cutPower(max(3*time.Minute, 4*interval))
			time.Sleep(3*time.Minute + 6*interval)
			for _, s := range g.servers {
				w.cutOff(s, max(2*time.Minute, 4*interval))
			}
		}
	}}
}

// restartsInOutage is a world whose servers restart near the end of an outage of highlander.
func restartsInOutage(keeps allowList, targets func() []*target) gapScenario {
	return gapScenario{causes: []string{fsm.CauseAway}, describe: func(w *world, _ *setup) {
		g := w.addPair(2, targets()...)
		g.keeps = keeps
		interval := g.targets[0].interval
		w.script = func() {
			time.Sleep(6 * interval)
			away := max(90*time.Second, 6*interval)
			w.cutPower(away)
			w.restartAll(away-20*time.Second, time.Second)
			time.Sleep(2 * interval)
		}
	}}
}

func every(interval time.Duration, count int) func() []*target {
	return func() []*target { return apps(count, interval) }
}

func federating() []*target {
	upstream := &target{job: "app", instance: "far", interval: usual, isFederated: true}
	return []*target{{job: "federate", instance: "site", interval: time.Minute, upstream: upstream}}
}

func withOwnTimes() []*target {
	targets := apps(2, usual)
	targets[0].hasOwnTimes = true
	return targets
}

var ofGaps = map[string]gapScenario{
	"scrapes every 5 s catch up":         catchesUp(4, every(5*time.Second, 2)),
	"scrapes every 5 minutes catch up":   catchesUp(1, every(5*time.Minute, 2)),
	"one target in four shards":          catchesUp(4, every(usual, 1)),
	"a federation catches up":            catchesUp(2, federating),
	"restarts at scrapes every 5 s":      restartsInOutage(keepsAll, every(5*time.Second, 2)),
	"restarts at scrapes every 5 min":    restartsInOutage(keepsAll, every(5*time.Minute, 2)),
	"restarts of a federation":           restartsInOutage(keepsAll, federating),
	"restarts beside exporters' times":   restartsInOutage(keepsAll, withOwnTimes),
	"restarts of servers that omit `up`": restartsInOutage(keepsNoReport, every(usual, 2)),
	"the leader changes while the gap is provisional": {causes: []string{fsm.CauseAway}, describe: func(w *world, s *setup) {
		s.nodes = 3
		w.addPair(2, apps(3, usual)...)
		w.script = func() {
			w.cutPower(90 * time.Second)
			w.restartAll(70*time.Second, time.Second)
			time.Sleep(40 * time.Second)
			w.holdElection()
		}
	}},
	"both servers stop, and the leader changes meanwhile": {causes: []string{fsm.CauseSilent}, describe: func(w *world, s *setup) {
		s.nodes = 3
		w.addPair(1, apps(3, usual)...)
		w.script = func() {
			w.restartAll(0, 5*time.Minute)
			time.Sleep(3 * time.Minute)
			w.holdElection()
		}
	}},
	"the age limit drops a part of a backlog": {causes: []string{fsm.DroppedAgeLimit}, describe: func(w *world, s *setup) {
		s.ageLimit = 5 * time.Minute
		w.addPair(1, apps(3, usual)...)
		w.script = func() {
			w.strike(eventOutage, event{until: 12 * time.Minute}, func() { w.cutLink(12 * time.Minute) })
		}
	}},
}

func runGapScenario(t *testing.T, s gapScenario) *outcome {
	w := newEmptyWorld(t, 1)
	settings := setup{storage: plainPrometheus, nodes: 1}
	s.describe(w, &settings)
	w.build(settings)
	return w.run()
}

// failuresOfGaps runs the check of gaps alone.
func (o *outcome) failuresOfGaps() []failure {
	o.failures = nil
	for _, g := range o.groups {
		o.checkGaps(g)
	}
	return o.failures
}

func TestGaps(t *testing.T) {
	t.Parallel()
	for name, s := range ofGaps {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				o := runGapScenario(t, s)
				if failures := o.failuresOfGaps(); len(failures) > 0 {
					t.Error(o.tell(failures))
				}
				var causes []string
				for _, gap := range o.gaps {
					if gap.ID != 0 {
						causes = append(causes, gap.Cause)
					}
				}
				expect.Equal(t, "causes of the listed gaps", fmt.Sprint(causes), fmt.Sprint(s.causes))
			})
		})
	}
}

func TestCheckOfGapsNoticesBothFaults(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		o := runGapScenario(t, restartsInOutage(keepsAll, every(usual, 2)))
		listed := o.gaps[0].Missing[0]
		for kind, planted := range map[string]fsm.Period{
			kindGapUnlisted: {From: listed.From + 2*usual.Milliseconds(), To: listed.To},
			kindGapInvented: {From: listed.From, To: listed.To + 3*usual.Milliseconds()},
		} {
			o.gaps[0].Missing = []fsm.Period{planted}
			isNoticed := slices.ContainsFunc(o.failuresOfGaps(), func(f failure) bool { return f.kind == kind })
			expect.Equal(t, kind, isNoticed, true)
		}
	})
}
