package autoverify_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

// addDestination adds one with a section verify, unless its query URL is empty.
func (c *cluster) addDestination(name, queryURL string) {
	c.must(fsm.Encode(&fsm.DestinationOp{Op: fsm.OpRegister, Name: name, Time: time.Now().UnixMilli()}))
	c.config.RemoteWrite = append(c.config.RemoteWrite, config.RemoteWrite{Name: name, Verify: &config.StorageVerify{QueryURL: queryURL}})
	c.others = append(c.others, api.DestinationStatus{Name: name, State: "up"})
}

// closeFirstGap does what a successful refill at a destination does.
func (c *cluster) closeFirstGap(destination string) {
	c.sendToGapAt(destination)
	gaps, _ := c.state.Gaps()
	stored := fsm.GapRecord{Group: &shop, Destination: destination, Period: gaps[0].Period, ClosedBy: fsm.ClosedByRefill}
	c.must(fsm.Encode(&fsm.GapOp{Op: fsm.OpClose, Gaps: []fsm.GapRecord{stored}, Time: time.Now().UnixMilli()}))
}

func (c *cluster) gapStates() (states []string) {
	for _, g := range c.facts().Gaps().Gaps {
		states = append(states, g.Destination+":"+g.State)
	}
	return states
}

func withTwoDestinations(t *testing.T, test func(*testing.T, *cluster)) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.addDestination("second", "http://second")
		time.Sleep(2 * time.Hour)
		c.addGap(away)
		c.respond = func(destination string, args []string) string {
			if slices.Contains(args, "--send-nothing=true") {
				return `{"reason": "not_shown"}`
			}
			c.closeFirstGap(destination)
			return `{"reason": "closed", "has_sent_all": true}`
		}
		test(t, c)
	})
}

func TestDestinationThatWasDownRefillsTheGapThatItInherits(t *testing.T) {
	withTwoDestinations(t, func(t *testing.T, c *cluster) {
		c.delivery = "down"
		expect.Equal(t, "the runs", fmt.Sprint(c.lead(time.Hour)), "[refill --gap=1 --destination=second --send-nothing=false]")
		expect.Equal(t, "the status", c.facts().Gaps().Gaps[1].RefillText(), "Gap 2 at lts is waiting: the destination is not delivering, or is behind.")
		c.delivery = "up"
		expect.Equal(t, "the runs once it is back", fmt.Sprint(c.lead(time.Hour)), "[refill --gap=2 --destination=lts --send-nothing=false]")
		expect.Equal(t, "the gaps", fmt.Sprint(c.gapStates()), "[:closed lts:closed]")
	})
}

func TestStorageThatHangsDelaysNoOther(t *testing.T) {
	withTwoDestinations(t, func(t *testing.T, c *cluster) {
		c.config.Verify.Every = config.Duration(10 * time.Minute)
		c.result = fsm.VerifyComplete
		c.hangsAt = "lts"
		c.lead(time.Hour)
		expect.Equal(t, "the gaps", fmt.Sprint(c.gapStates()), "[:closed lts:open]")
		results := c.facts().Verifications()
		expect.Equal(t, "whether lts is overdue", results[0].IsOverdue, true)
		expect.Equal(t, "whether second is up to date", time.Since(results[1].Proven.To) < 15*time.Minute, true)
	})
}

func TestEachDestinationHasItsOwnAttempts(t *testing.T) {
	withTwoDestinations(t, func(t *testing.T, c *cluster) {
		c.respond = func(destination string, _ []string) string {
			return map[string]string{"lts": `{"reason": "storage"}`, "second": `{"reason": "failed"}`}[destination]
		}
		c.lead(2 * time.Hour)
		gap := c.facts().Gaps().Gaps[0]
		expect.Equal(t, "whether it is given up", gap.IsGivenUp(), true)
		expect.Equal(t, "the status", gap.RefillText(), "Gap 1 at lts is waiting: the storage cannot be queried, or its out-of-order window "+
			"cannot be checked. The cluster has given up on gap 1 at second after 3 attempts: the refill has failed.")
	})
}

func TestInheritedGapContinuesTheRunsOfItsDestination(t *testing.T) {
	for output, want := range map[string]string{
		`{"reason": "not_shown", "has_sent_all": true}`: "--send-nothing=true",
		`{"reason": "failed"}`:                          "--send-nothing=false",
	} {
		withTwoDestinations(t, func(t *testing.T, c *cluster) {
			c.others[0].State = "down"
			c.respond = func(string, []string) string {
				c.sendToGap()
				return output
			}
			c.lead(20 * time.Minute)
			c.closeFirstGap("second")
			expect.Equal(t, output, c.lead(time.Minute)[0], "refill --gap=2 --destination=lts "+want)
		})
	}
}

func TestUpgradeKeepsTheAttemptsOfTheDefaultDestination(t *testing.T) {
	withClusterAt(t, fsm.Level8, func(t *testing.T, c *cluster) {
		c.addGap(away)
		c.output = `{"reason": "not_shown", "has_sent_all": true}`
		c.must(fsm.Encode(&fsm.GapAttempts{Gap: 1, Count: 1, Reason: "not_shown", HasSentAll: true, MayResume: true, Time: time.Now().UnixMilli()}))
		c.must(fsm.Encode(&fsm.ClusterOp{FeatureLevel: fsm.Level9}))
		expect.Equal(t, "the runs", fmt.Sprint(c.lead(time.Hour)), fmt.Sprint([]string{compares, compares}))
	})
}

func TestDestinationThatWasAddedAfterAGapIsNotRefilled(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.addGap(away)
		c.addDestination("second", "http://second")
		expect.Equal(t, "the runs", fmt.Sprint(c.lead(20*time.Minute)), fmt.Sprint([]string{sends}))
	})
}

func TestGapThatIsOlderThanAllDestinationsIsAttemptedAtTheFirst(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.addGap(away)
		c.config.Verify.QueryURL = ""
		for _, name := range []string{"second", "third"} {
			time.Sleep(time.Minute)
			c.addDestination(name, "http://"+name)
		}
		expect.Equal(t, "the runs", fmt.Sprint(c.lead(20*time.Minute)), "[refill --gap=1 --destination=second --send-nothing=false]")
	})
}

func TestGapOfADestinationWithoutQueryURLNamesTheKey(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.addDestination("second", "")
		time.Sleep(2 * time.Hour)
		c.addGap(away)
		c.closeFirstGap("lts")
		expect.Equal(t, "the runs", len(c.lead(time.Hour)), 0)
		advice := c.facts().Gaps().Gaps[1].QueryURLText()
		expect.Equal(t, advice, strings.HasPrefix(advice, "second has no query URL: add verify.query_url to its remote_write entry"), true)
	})
}

func TestVerifyBeginsWhenAStorageOrTenantIsNew(t *testing.T) {
	for name, change := range map[string]func(*cluster){
		"second": func(c *cluster) { c.addDestination("second", "http://second") },
		"lts":    func(c *cluster) { c.changedAt = time.Now().UnixMilli() },
	} {
		withCluster(t, func(t *testing.T, c *cluster) {
			c.config.Verify.Every = config.Duration(time.Hour)
			c.result = fsm.VerifyComplete
			c.lead(5 * time.Hour)
			time.Sleep(time.Second)
			began := time.Now()
			change(c)
			result := func() api.Verification {
				all := c.facts().Verifications()
				return all[len(all)-1]
			}
			expect.Equal(t, name+": verified at first", result().Proven, api.Period{})
			expect.Equal(t, name+": overdue at first", result().IsOverdue, false)
			c.lead(10 * time.Minute)
			expect.Equal(t, name+": verified only since the change", result().Proven.From.After(began), true)
		})
	}
}
