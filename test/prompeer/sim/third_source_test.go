package sim

import (
	"fmt"
	"testing"
	"time"
)

// The current source restarts during a long outage. A third source with one target of its own is back first, then the
// current one, and last the standby that has the missing samples, if it comes back in time.
func TestSmallSourceDoesNotTakeOverAfterAnOutage(t *testing.T) {
	t.Parallel()
	for _, isFill := range []bool{true, false} {
		for standbyAfter, successor := range map[time.Duration]string{12 * time.Second: "b", time.Minute: "a"} {
			t.Run(fmt.Sprintf("fills %t, the standby after %v", isFill, standbyAfter), func(t *testing.T) {
				inBubble(t, func(t *testing.T) { runSmallSourceFirst(t, isFill, standbyAfter, successor) })
			})
		}
	}
}

func runSmallSourceFirst(t *testing.T, isFill bool, standbyAfter time.Duration, successor string) {
	const away = 20 * time.Minute
	w := newEmptyWorld(t, 1)
	g := w.addPair(1, apps(20, usual)...)
	g.isFill = isFill
	a, b, small := g.servers[0], g.servers[1], w.addServer(g, "tiny", true)
	small.isTiny = true
	small.targets = []*target{{job: "own", instance: "own", interval: usual}}
	small.startsAt = time.Minute
	b.startsAt = usual
	w.script = func() {
		w.cutPower(away)
		w.cutOff(a, away+6*time.Second)
		w.cutOff(b, away+standbyAfter)
		time.Sleep(away - time.Minute)
		w.restartServer(a, time.Second)
		time.Sleep(3 * time.Minute)
		if current := w.currentOf(g).name; current != successor {
			t.Errorf("%s is current, want %s", current, successor)
		}
	}
	w.build(setup{storage: mimir, nodes: 1})
	o := w.run()
	if unknown, _ := o.sortOut(o.check()); len(unknown) > 0 {
		t.Error(o.tell(unknown))
	}
	for _, change := range o.switchovers[g.id] {
		if change.To == small.name && momentOf(change.At) < o.end {
			t.Errorf("the small source becomes current at %v, for %s", momentOf(change.At), change.Reason)
		}
	}
}
