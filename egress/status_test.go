package egress_test

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/test/expect"
)

func TestDestinationIsUntriedUntilARequestHasAnOutcome(t *testing.T) {
	for name, response := range map[string]answer{"accepted": ok, "failed": {status: 503}} {
		run(t, name, func(t *testing.T) {
			c, _ := newRig(t, func(*write) answer { return response })
			e := c.egress(to("lts"))
			c.lead(e)
			time.Sleep(time.Minute)
			if s := statusOf(e, "lts"); !s.IsUntried || s.State != egress.Up {
				t.Fatalf("before the first request: %+v", s)
			}
			c.batch("", 1, "a")
			expect.EventuallyTrue(t, "an outcome", func() bool { return !statusOf(e, "lts").IsUntried })
		})
	}
}

func TestDestinationWithANewURLIsUntriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newRig(t, nil)
		c.batch("", 1, "a")
		d := to("lts")
		e := c.egress(d)
		c.lead(e)
		c.drained(t, "lts")
		d.URL = "http://mistyped.example/api/v1/write"
		expect.NoError(t, e.Reload([]egress.Destination{d}))
		expect.EventuallyTrue(t, "untried", func() bool { return statusOf(e, "lts").IsUntried })
	})
}

func TestLastTextOfEachDropIsInTheStatusAndOnceInTheLog(t *testing.T) {
	for reason, text := range map[string]string{
		egress.DroppedTooOld:     "out of bounds",
		egress.DroppedOutOfOrder: "out of order sample",
		egress.DroppedRefused:    "label value too long", // there is no room for dead letters
	} {
		run(t, reason, func(t *testing.T) {
			c, _ := newRig(t, func(w *write) answer {
				if w.series["bad"] {
					return answer{status: 400, body: text}
				}
				return ok
			})
			var log strings.Builder
			e := c.egressWith(egress.Options{
				Logger:        slog.New(slog.NewTextHandler(&log, nil)),
				HasLittleRoom: func() bool { return true },
			}, to("lts"))
			stop := c.lead(e)
			var lastBatch time.Time
			for range 5 {
				lastBatch = time.Now()
				c.batch("", lastBatch.UnixMilli(), "good", "bad")
				time.Sleep(2 * time.Minute)
			}
			drops := statusOf(e, "lts").Drops
			stop()
			if len(drops) != 1 || drops[0].Reason != reason || drops[0].Answer != "HTTP 400: "+text {
				t.Fatalf("the status has %+v", drops)
			}
			if drops[0].Time.Before(lastBatch) {
				t.Errorf("the text is of %s, the last batch of %s", drops[0].Time, lastBatch)
			}
			if n := strings.Count(log.String(), "reason="+reason); n != 1 {
				t.Errorf("%d lines name the reason, want 1:\n%s", n, &log)
			}
		})
	}
}

func TestTextOfAnUnconfirmedDropIsInTheStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := newRig(t, nil)
		s.program(func(w *write) answer {
			return s.cortex(w, func(p point) bool { return strings.HasSuffix(p.series, "50") })
		})
		c.scrapes(3, names("a", 5000)...)
		e := c.egress(to("lts"))
		c.lead(e)
		if d := c.drained(t, "lts"); d.Dropped[egress.DroppedUnconfirmed] == 0 {
			t.Fatalf("nothing is unconfirmed: %+v", d)
		}
		drops := statusOf(e, "lts").Drops
		if len(drops) != 1 || drops[0].Reason != egress.DroppedUnconfirmed || !strings.Contains(drops[0].Answer, "too long") {
			t.Errorf("the status has %+v", drops)
		}
	})
}
