package egress_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/test/expect"
)

// slowNode commits every command after a second, even if its context has ended.
type slowNode struct{ *cluster }

func (n slowNode) Propose(ctx context.Context, entry []byte) (any, error) {
	time.Sleep(time.Second)
	return n.cluster.Propose(context.WithoutCancel(ctx), entry)
}

// While the log has little room, cursors are committed rarely: once a minute, or after 4 MiB. The last one is committed when delivery ends,
// even if another command is under way then.
func TestFewCursorsWhileLogHasLittleRoom(t *testing.T) {
	expect.Slow(t)
	for _, tt := range []struct {
		sparing       bool
		batches, size int
		min, max      int // commands
	}{
		{false, 600, 100, 200, 300},
		{true, 600, 100, 5, 6},
		{true, 24, egress.CommitBytes / 4, 6, 6},
		{true, 10, egress.CommitBytes, 5, 10},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, s := newRig(t, nil)
			d := to("lts")
			d.QueueConfig.MaxSamplesPerSend, d.QueueConfig.MaxShards = 1, 1 // one batch, one request
			stop := c.lead(c.egressWith(egress.Options{Node: slowNode{c}, HasLittleRoom: func() bool { return tt.sparing }}, d))
			for range tt.batches {
				time.Sleep(time.Second / 2)
				c.batchOfSize(tt.size)
			}
			expect.EventuallyTrue(t, "all requests", func() bool { return s.requests() == tt.batches })
			s.awaitAnswers()
			stop()
			if n, left := c.cursorCommands(), c.destination("lts").Backlog.Entries; n < tt.min || n > tt.max || left != 0 {
				t.Errorf("%+v: %d commands, %d batches are left", tt, n, left)
			}
		})
	}
}
