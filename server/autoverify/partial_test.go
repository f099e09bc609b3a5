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

const sendsPart = sends + " --allow-partial"

// loseServer lets each refill wait for a server, and a partial one end with outcome.
func (c *cluster) loseServer(outcome string) {
	c.respond = func(_ string, args []string) string {
		if slices.Contains(args, "--allow-partial") {
			c.sendToGap()
			return outcome
		}
		return `{"reason": "servers", "failure": "a:9090 was unreachable", "has_survivor": true}`
	}
}

func countOf(commands []string, command string) int {
	return len(slices.DeleteFunc(slices.Clone(commands), func(other string) bool { return other != command }))
}

func TestRefillSendsTheSurvivorsSamplesOnceAfterAnHour(t *testing.T) {
	for outcome, afterReturn := range map[string]string{
		`{"reason": "incomplete"}`: sends,
		"a crash":                  sends,
		`{"reason": "not_shown", "has_sent_all": true}`: compares,
	} {
		withCluster(t, func(t *testing.T, c *cluster) {
			c.addGap(away)
			c.loseServer(outcome)
			expect.Equal(t, "partial runs in the first hour", countOf(c.lead(settleAndWait-2*time.Minute), sendsPart), 0)
			expect.Equal(t, "partial runs later", countOf(c.lead(10*time.Hour), sendsPart), 1)
			c.expectGap(api.GapRefill{Reason: api.RefillAwaitsServers, Failure: "a:9090 was unreachable"})
			c.respond = nil
			c.output = `{"reason": "not_shown"}`
			expect.Equal(t, "runs once it is back", fmt.Sprint(c.lead(time.Minute)), fmt.Sprint([]string{compares, afterReturn}))
		})
	}
}

const settleAndWait = 75 * time.Minute

func TestNoPartialRefillFollowsAnOperatorsRefill(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.addGap(away)
		c.sendToGap()
		c.loseServer("")
		expect.Equal(t, "partial runs", countOf(c.lead(5*time.Hour), sendsPart), 0)
	})
}

func TestPartialRunsPauseAndTheirTimeIsCheckedAgain(t *testing.T) {
	for _, isFirstRun := range []bool{false, true} {
		withCluster(t, func(t *testing.T, c *cluster) {
			c.config.Verify.Every = config.Duration(24 * time.Hour)
			c.result = fsm.VerifyComplete
			began := time.Now()
			if !isFirstRun {
				c.lead(23 * time.Hour)
			}
			before := c.facts().Verifications()[0].Proven
			c.isPartial = true
			c.result = fsm.VerifyFindings
			runs := len(c.lead(48 * time.Hour))
			expect.Equal(t, fmt.Sprint("whether ", runs, " runs have growing pauses"), 24 < runs && runs < 52, true)
			expect.Equal(t, "the verified time", c.facts().Verifications()[0].Proven, before)

			c.isPartial = false
			c.result = fsm.VerifyComplete
			c.lead(time.Minute)
			proven := c.facts().Verifications()[0].Proven
			expect.Equal(t, "whether all time is verified", proven.From.Before(began) && time.Since(proven.To) < 5*time.Minute, true)
		})
	}
}

func TestPartialRunsReadEachTimeOnce(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		const week = 7 * 24 * time.Hour
		c.config.Verify.Every = config.Duration(24 * time.Hour)
		c.result = fsm.VerifyComplete
		c.lead(23 * time.Hour)
		c.isPartial = true
		c.result = fsm.VerifyFailed
		var read time.Duration
		for _, command := range c.lead(week) {
			if args := strings.Fields(command); !slices.Contains(args, "--all-servers") {
				timeIn := func(flag string) time.Time { return expect.Value(time.Parse(time.RFC3339, flag[len("--since="):])) }
				read += timeIn(args[2]).Sub(timeIn(args[1]))
			}
		}
		expect.Equal(t, fmt.Sprint("whether about a week was read: ", read), week*3/4 < read && read < week*5/4, true)
	})
}
