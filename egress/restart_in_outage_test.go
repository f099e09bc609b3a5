package egress_test

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
)

func TestNewestFirstIsNotJudgedBeforeTheStorageResponds(t *testing.T) {
	for page, because := range map[string]string{"<h2>Single-node VictoriaMetrics</h2>": "", "<h2>vmagent</h2>": "this is a vmagent"} {
		run(t, page, func(t *testing.T) {
			r := newRemote(t, week, func(r *remote) {
				r.to.OutOfOrderTimeWindow = nil
				r.likeVictoriaMetrics(page)
			})
			r.outage(time.Minute)
			r.isDown.Store(true)
			r.restart(false)
			r.runFor(5 * time.Minute)
			expect.Equal(t, "reason in the outage", statusOf(r.e, "lts").WhyInOrder, "")
			r.isDown.Store(false)
			r.runFor(12 * time.Second)
			if because == "" {
				expect.Equal(t, "reason after the outage", statusOf(r.e, "lts").WhyInOrder, "")
				expect.Equal(t, "jumps", r.jumps(), 1)
			} else {
				r.expectInOrder(t, because)
			}
			r.finishWithAll(t)
		})
	}
}
