package egress_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

// outageOfManyTenants returns a scene in which the storage has failed for minutes, for 20 bad tenants and a good one.
// round is how long it takes to retry each of them once.
func outageOfManyTenants(t *testing.T) (s *scene, round time.Duration) {
	groups := numberedGroups(20, func(n string) fsm.GroupID { return fsm.GroupID{Tenant: "c" + n, Name: "bad"} })
	s = newScene(t, append(groups, fsm.GroupID{Tenant: "a", Name: "good"})...)
	s.setFault(&answer{status: 503}, func(point) bool { return true })
	s.runFor(2 * time.Minute)
	s.elect()
	s.runFor(3 * time.Minute)
	return s, time.Duration(len(s.groups)) * time.Duration(s.to.QueueConfig.MaxBackoff)
}

// Any tenant may be the only one for which the storage comes back.
func TestNoTenantMissesItsTurnDuringAnOutage(t *testing.T) {
	expect.Slow(t)
	run(t, "503", func(t *testing.T) {
		s, round := outageOfManyTenants(t)
		lastTried := map[string]time.Time{}
		var longest time.Duration
		s.setFault(&answer{status: 503}, func(p point) bool {
			tenant, _, _ := strings.Cut(p.series, ":")
			if last, wasTried := lastTried[tenant]; wasTried {
				longest = max(longest, time.Since(last))
			}
			lastTried[tenant] = time.Now()
			return true
		})
		s.runFor(6 * round)
		s.finish(t)
		expect.Equal(t, "tenants that were tried", len(lastTried), len(s.groups))
		if longest > round {
			t.Errorf("a tenant was not tried for %v, although a round takes %v", longest, round)
		}
	})
}

func TestAcceptedTenantDoesNotWaitThroughThePausesOfFailingOnes(t *testing.T) {
	expect.Slow(t)
	t.Parallel()
	for _, name := range []string{"500", "reset"} {
		run(t, name, func(t *testing.T) {
			s, round := outageOfManyTenants(t)
			fault := lastingFaults[name]
			s.setFault(&fault, isOfBadGroup)
			for end := time.Now().Add(round); s.storage.count() == 0 && time.Now().Before(end); {
				s.runFor(sceneInterval)
			}
			s.runFor(30 * time.Second)
			if behind := s.runFor(time.Minute); behind > 10*time.Second {
				t.Errorf("the healthy tenant is %v behind", behind)
			}
			s.finish(t)
		})
	}
}

// The refusal needs proof, which the tenant's next scrape gives. The probes for it must not each wait for a round of
// the failing tenants.
func TestOneRefusedRequestDoesNotHoldAHealthyTenantAmongFailingOnes(t *testing.T) {
	expect.Slow(t)
	for turn := range 6 {
		run(t, fmt.Sprint("the outage ends at turn ", turn), func(t *testing.T) {
			groups := numberedGroups(5, func(n string) fsm.GroupID { return fsm.GroupID{Tenant: "c" + n, Name: "bad"} })
			s := newScene(t, append(groups, fsm.GroupID{Tenant: "a", Name: "good"})...)
			s.elect()
			s.runFor(time.Minute)
			s.isDown.Store(true)
			refusedAt := time.Now().UnixMilli()
			s.runFor(3*time.Minute + time.Duration(turn)*sceneInterval)

			s.setFault(&answer{status: 500}, isOfBadGroup)
			isRefused := func(p point) bool { return p.t == refusedAt && !isOfBadGroup(p) }
			s.storage.program(func(w *write) answer {
				if slices.ContainsFunc(w.samples, isRefused) {
					return lastingFaults["400"]
				}
				return s.respond(w)
			})
			s.isDown.Store(false)
			back := time.Now()
			for behind := time.Hour; behind > 2*sceneInterval && time.Since(back) < 10*time.Minute; {
				behind = s.runFor(sceneInterval)
			}
			if waited := time.Since(back); waited >= 45*time.Second {
				t.Errorf("the healthy tenant has waited for %v", waited)
			}
			s.storage.program(s.respond)
			s.finish(t)
		})
	}
}
