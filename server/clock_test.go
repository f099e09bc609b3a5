package server_test

import (
	"strings"
	"testing"
	"time"
)

// A node whose clock was wrong from the start is named. If it is ahead, it cannot be told from sources that are late, so
// only the advice names it.
func TestWrongClockOfTheNodeIsNamed(t *testing.T) {
	for _, test := range []struct {
		ahead      time.Duration
		kind, want string
		problems   int
	}{
		{-3 * time.Hour, "clock_differs", "The clock of n1 is behind the sources' clocks by 3h", 1},
		{3 * time.Hour, "source_behind", "check the clock of n1", 2},
	} {
		n := start(t, withDestination(newStorage(t).URL))
		n.ahead.Store(int64(test.ahead))
		n.eventually(test.want, func() bool {
			for _, source := range []string{"a", "b"} {
				n.write("?highlander_group=prod&highlander_source="+source, time.Now().UnixMilli())
			}
			found := n.status().Problems
			return len(found) == test.problems && found[0].Kind == test.kind && strings.Contains(found[0].Text+found[0].Action, test.want)
		})
	}
}
