package upgrade

import (
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// A node is upgraded during an outage. Its backlog then has Snappy and zstd from 1.4.0, and columns behind them.
func TestCompressedBacklogDrainsAfterAnUpgrade(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	s := NewScenario(t, 1)
	s.UseRelease(harness.Release140)
	s.Storage.Down()
	n := s.Nodes[0]
	source := s.Source("a")
	source.Series, source.Step = 100, time.Millisecond
	sent := 0
	writeUntilStoredAs := func(format string) {
		n.Start().WaitReady()
		expect.EventuallyWithin(t, 3*time.Minute, "a batch stored as "+format, func() error {
			source.Burst(1)
			sent += source.Series
			dump, err := n.OwnCommand("wal", "dump")
			return expect.ErrorUnless(strings.Contains(dump, format), "the log has none; %v", err)
		})
	}
	writeUntilStoredAs("zstd")
	n.Stop()
	n.Program = ""
	writeUntilStoredAs("columns")

	s.Storage.Up()
	s.WaitDrained("lts")
	expect.Equal(t, "samples at lts", len(Arrived(t, s.Storage)), sent)
	s.WaitDrained("archive")
	s.Finish()
}
