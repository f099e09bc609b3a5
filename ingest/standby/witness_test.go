package standby_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/internal/wire"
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

func TestOnlyAWitnessGetsRecompressedCopiesAndOnlyUpToALimit(t *testing.T) {
	run(t, 3, func(c *cluster) {
		leader, full, witness := c.nodes[0], c.nodes[1], c.nodes[2]
		buffer := standby.New(c.bytes, standby.Deps{
			Dir: witness.dir, Nodes: witness.voters, Logger: c.log, Registerer: prometheus.NewRegistry(), Now: time.Now,
			StandsIn: func() bool { return false },
		})
		witness.set(func(n *node) { n.Buffer = buffer })
		settle()
		const size, requests = 128 << 10, 192 // 24 MiB in one instant
		body, from := snappyLiteral(bytes.Repeat([]byte("a"), size)), source("b")
		for i := range requests {
			r := standby.Request{ID: fsm.RequestID{byte(i)}, Source: from, Protocol: wire.V2, Body: body}
			expect.NoError(c, leader.Add(c.Context(), r, isStandby))
		}
		settle()
		full.set(func(n *node) { expect.Equal(c, "MiB to a full node", n.got>>20, 24) })
		witness.set(func(n *node) { expect.Equal(c, "MiB to the witness", n.got>>20, 8) })
		copies := witness.List(from)
		expect.Equal(c, "copies", len(copies), requests)
		for _, it := range copies {
			message := expect.Value(wire.Decompress(nil, expect.Value(witness.Read(it)), size))
			expect.Equal(c, "bytes of the message", bytes.Count(message, []byte("a")), size)
		}
	})
}

// snappyLiteral returns a Snappy block that stores the message without compression.
func snappyLiteral(message []byte) []byte {
	const literalOf4Bytes = 63 << 2
	block := append(binary.AppendUvarint(nil, uint64(len(message))), literalOf4Bytes)
	return append(binary.LittleEndian.AppendUint32(block, uint32(len(message)-1)), message...)
}
