package upgrade

import (
	"strings"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// StoresColumns says whether a release stores a backlog in columns.
func StoresColumns(commit string) bool {
	return harness.IsSince(commit, harness.Release150)
}

// WithColumns returns the name of the fixture that a release has written by FillWithColumns.
func WithColumns(commit string) string { return commit + ".columns" }

// FillWithColumns gives a running node a backlog for lts, which is down: Snappy first, and then columns. It takes most
// of a minute, because a short outage is not compressed.
func (s *Scenario) FillWithColumns() Fixture {
	s.Storage.Down()
	source := s.Source("a")
	source.Series = 100
	source.Step = time.Millisecond
	expect.EventuallyWithin(s.T, 3*time.Minute, "five batches stored in columns", func() error {
		source.Burst(1)
		time.Sleep(time.Second) // which keeps the fixture small
		stored := s.countBatchesInColumns()
		return expect.ErrorUnless(stored >= 5, "the log has %d", stored)
	})
	return Fixture{Destinations: s.Destinations(), Undelivered: DigestOf(s.Undelivered())}
}

func (s *Scenario) countBatchesInColumns() int {
	return strings.Count(s.Command("wal", "dump"), "columns")
}
