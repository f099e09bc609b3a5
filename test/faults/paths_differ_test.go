package faults

import (
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

func TestMistakesInSparePathsAreReported(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	t.Run("only the first entry was renamed", func(t *testing.T) {
		expectPathsDiffer(t, 2*time.Minute, "entries for n2 and n3", func(s *realServer, nodes ...*harness.Node) {
			s.configure(pathURL(nodes[0], s.name), pathURL(nodes[1], "a"), pathURL(nodes[2], "a"))
		})
	})
	t.Run("only one entry has a drop rule", func(t *testing.T) {
		expectPathsDiffer(t, 5*time.Minute, "entry for n3", func(s *realServer, nodes ...*harness.Node) {
			s.extra = "write_relabel_configs: [{action: drop, source_labels: [__name__], regex: prometheus_tsdb_.*}]"
			s.usePaths(nodes...)
		})
	})
}

func expectPathsDiffer(t *testing.T, within time.Duration, advice string, connect func(*realServer, ...*harness.Node)) {
	p := startRealPair(t)
	p.startServers(connect)
	expect.EventuallyWithin(t, within-time.Since(p.began), "the problem", func() error {
		time.Sleep(time.Second)
		status := p.Status()
		return expect.ErrorUnless(strings.Contains(status.Problem("paths_differ").Action, advice), "there are only %+v", status.Problems)
	})
	t.Logf("reported after %s", time.Since(p.began).Round(time.Second))
}
