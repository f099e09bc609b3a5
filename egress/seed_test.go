package egress_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/test/expect"
)

func TestSeedDecidesPausesAndProbes(t *testing.T) {
	listRequests := func(seed uint64) string {
		var list strings.Builder
		run(t, fmt.Sprint("seed ", seed), func(t *testing.T) {
			c, _ := newRig(t, func(w *write) answer {
				fmt.Fprintln(&list, time.Now().UnixNano(), w.samples[0].series)
				return lastingFaults["400"]
			})
			c.batch("", time.Now().UnixMilli(), names("m", 100)...)
			c.lead(c.egressWith(egress.Options{Random: rand.NewPCG(seed, 0)}, withDefaults()))
			time.Sleep(3 * time.Second)
		})
		return list.String()
	}
	first := listRequests(1)
	expect.Equal(t, "requests with the same seed", listRequests(1), first)
	expect.Equal(t, "another seed gives the same requests", listRequests(2) == first, false)
}
