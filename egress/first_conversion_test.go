package egress_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// A replica that sends custom buckets fills a scrape, and its classic _sum and the next scrape's are delivered first.
func TestFirstCustomBucketsAreBehindTheirClassicForm(t *testing.T) {
	for name, outOfOrder := range map[string]answer{
		"the storage responds with 500":    {status: http.StatusInternalServerError, body: "duplicate key"},
		"the storage has words of its own": {status: http.StatusBadRequest, body: "not written"},
	} {
		run(t, name, func(t *testing.T) {
			got, inOrder := contents{}, inOrderByBucket()
			c, s := newRig(t, func(w *write) answer {
				if inOrder(w).status != ok.status {
					return outOfOrder
				}
				return got.accept(w)
			})
			c.lead(c.egress(to("lts")))
			for _, at := range []int64{1, 2} {
				c.writeAs(wire.V2, floatSample("h_sum", at, 9))
				c.drained(t, "lts")
			}
			for _, at := range []int64{1, 2, 3} {
				c.writeAs(wire.V2, customBuckets("h", at))
				time.Sleep(time.Second)
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			expect.Equal(t, "samples", got.String(), "h_bucket +Inf[1@1 1@2 1@3] h_count[1@1 1@2 1@3] h_sum[9@1 9@2 9@3]")
		})
	}
}

func TestFirstCustomBucketsAreCompleteIfTheirClassicFormWentToAnotherStorage(t *testing.T) {
	run(t, "", func(t *testing.T) {
		got, failsUntil := contents{}, time.Now().Add(2*time.Second)
		c, _ := newRig(t, func(w *write) answer {
			if left := time.Until(failsUntil); left > 0 && left <= time.Second {
				return answer{status: http.StatusInternalServerError}
			}
			return got.accept(w)
		})
		stop := c.lead(c.egress(to("lts")))
		c.writeAs(wire.V2, floatSample("h_sum", 1, 9))
		c.drained(t, "lts")
		stop()
		clear(got)
		time.Sleep(time.Until(failsUntil) - time.Second)
		c.writeAs(wire.V2, customBuckets("h", 1))
		c.deliver(t, to("lts"))
		expect.Equal(t, "h_sum", fmt.Sprint(got["h_sum"]), "[9@1]")
	})
}

func TestFirstCustomBucketsAreCompleteIfTheirClassicFormWasRefused(t *testing.T) {
	run(t, "", func(t *testing.T) {
		got := contents{}
		c, s := newRig(t, storesTheRest(func(p point) bool { return p.series == "h_sum" }))
		c.lead(c.egress(to("lts")))
		c.writeAs(wire.V2, floatSample("h_sum", 1, 9))
		c.writeAs(wire.V2, floatSample("up", 1, 1))
		c.drained(t, "lts")
		expect.Equal(t, "dead letters", len(c.state.DeadLetters()), 1)
		hasFailed := false
		s.program(func(w *write) answer {
			if !hasFailed {
				hasFailed = true
				return answer{status: http.StatusInternalServerError}
			}
			return got.accept(w)
		})
		c.writeAs(wire.V2, customBuckets("h", 1))
		c.drained(t, "lts")
		expect.Equal(t, "h_sum", fmt.Sprint(got["h_sum"]), "[9@1]")
	})
}
