package standby_test

import (
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/test/expect"
)

func TestWitnessExceedsItsLimitOnlyForAMissingNode(t *testing.T) {
	run(t, 3, func(c *cluster) {
		leader, full, witness := c.nodes[0], c.nodes[1], c.nodes[2]
		var standsIn atomic.Bool
		small := standby.New(8<<10, standby.Deps{
			Dir: witness.dir, Nodes: witness.voters, Logger: c.log, Registerer: prometheus.NewRegistry(), Now: time.Now,
			Room:     func() (err error) { witness.set(func(n *node) { err = n.short }); return err },
			StandsIn: standsIn.Load,
		})
		witness.set(func(n *node) { n.Buffer = small })
		settle()
		before := c.logged("works again")
		for i := range 60 {
			leader.mustAdd("b", strconv.Itoa(i))
			time.Sleep(time.Second)
		}
		expect.Equal(t, "copies", len(witness.texts("b")), 2)
		expect.Equal(t, "warnings", c.logged("a witness has no room"), 1)
		expect.Equal(t, "recoveries", c.logged("works again"), before)
		expect.Equal(t, "a problem", witness.LacksCopyRoom(), false)

		full.setDown(true)
		standsIn.Store(true)
		leader.mustAdd("b", "only on the witness")
		settle()
		expect.Equal(t, "copies", len(witness.texts("b")), 61)

		witness.set(func(n *node) { n.short = errors.New("no space") })
		expect.Error(t, leader.add("b", "too much"), standby.ErrNoCopy, "")
		expect.Equal(t, "a problem", witness.LacksCopyRoom(), true)
	})
}
