package ingest_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/test/expect"
)

var bySite = set("User-Agent", "highlander/1.9.0")

func TestProbesLeaveNoTrace(t *testing.T) {
	t.Parallel()
	run(t, 2, func(c *cluster) {
		user := sentBy(ingest.Client{User: "team-a"})
		for _, n := range c.nodes {
			n.expect(204, bodyV1(t), by("a-1", "site"), user, bySite)
			n.expect(204, bodyV1(t), by("a-1", "site"), user, set("User-Agent", "highlander-doctor"))
			n.expect(403, bodyV1(t), by("b-1", "site"), user, bySite)
		}
		expect.Equal(t, "sources", len(c.leading().Sources(fsm.GroupID{Name: "a-1"})), 0)
		expect.Equal(t, "batches", len(c.batches()), 0)
		c.expect(204, c.sample("__name__", "up"), by("a-1", "site"), user, bySite)
		expect.Equal(t, "batches after a small request that is not a probe", len(c.batches()), 1)
	}, withPermissions)
}

func TestSiteLearnsItsOwnBacklogWhileTheLogIsFull(t *testing.T) {
	t.Parallel()
	run(t, 2, func(c *cluster) {
		at, user := c.now(), sentBy(ingest.Client{User: "team-a"})
		body := bodyV1(t, series(at, "__name__", "up"))
		c.expect(204, body, by("a-1", "site"), user, bySite)
		c.leading().gate.Store(new(errors.New("the log is full")))
		c.expect(503, body, by("a-1", "site"), user, bySite)
		waiting := fmt.Sprintf(`[{"from":%d,"to":%[1]d}]`, at.UnixMilli())
		for _, n := range c.nodes {
			for group, want := range map[string]string{"a-1": waiting, "a-2": "[]", "": waiting} {
				w := n.expect(204, bodyV1(t), by(group, ""), user, bySite, set("Highlander-Backlog", "?"))
				expect.Equal(t, "backlog of group "+group, w.Header().Get("Highlander-Backlog"), want)
			}
		}
	}, withPermissions)
}
