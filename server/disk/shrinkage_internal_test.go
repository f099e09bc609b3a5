package disk

import (
	"math"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
)

func TestWhenADiskHasShrunk(t *testing.T) {
	// The log's files take 30 more than the backlog.
	at := func(backlog, space int64) usage {
		return usage{backlog: backlog, files: backlog + 30, space: space, isShort: backlog+30 > space, hasCaughtUp: true}
	}
	rejecting := func(backlog, space int64) usage {
		u := at(backlog, space)
		u.neverDrops, u.isUnusable = true, space < 30
		return u
	}
	starting := usage{isShort: true, isUnusable: true}
	behind := usage{backlog: 10, files: 40, space: 120}
	for name, c := range map[string]struct {
		checks []usage
		want   bool
	}{
		"the backlog fills it":        {[]usage{at(100, 130), at(160, 130)}, false},
		"other files take a tenth":    {[]usage{at(100, 200), at(100, 120)}, false},
		"they take more, in steps":    {[]usage{at(100, 200), at(100, 120), at(90, 120), at(81, 112), at(81, 109)}, true},
		"drops run ahead of them":     {[]usage{at(100, 200), {backlog: 73, space: 125, isShort: true}}, true},
		"large drops, no other files": {[]usage{at(100, 130), {backlog: 60, space: 129, isShort: true}}, false},
		"most of the space is freed":  {[]usage{at(100, 200), at(100, 50), at(100, 125)}, true},
		"it has room while behind":    {[]usage{at(100, 200), at(100, 50), behind, at(100, 120)}, true},
		"the log has fitted again":    {[]usage{at(100, 200), at(100, 50), at(100, 140), at(120, 140)}, false},
		"a later outage":              {[]usage{at(100, 200), at(0, 200), at(40, 80), at(60, 80)}, false},
		"a restart with a full log":   {[]usage{starting, starting, at(110, 130)}, false},
		"nothing would be dropped":    {[]usage{rejecting(100, 200), rejecting(100, 50)}, false},
		"it has been unusable":        {[]usage{rejecting(100, 200), rejecting(100, 20), rejecting(100, 50)}, true},
	} {
		var s shrinkage
		var got bool
		for i, u := range c.checks {
			got = s.update(u, time.Unix(int64(10*i), 0))
		}
		expect.Equal(t, name, got, c.want)
	}
}

func TestRestartTellsARaisedReserveFromOtherFiles(t *testing.T) {
	const gib = 1 << 30
	s, wal, _ := openStorage(t, math.MaxInt64, 0)
	*wal = 100 * gib
	restart := func(minFree int64) *Storage {
		options := s.options
		options.MinFreeBytes, options.HasCaughtUp = minFree, func() bool { return false }
		return expect.Value(Open(options, time.Unix(2000, 0)))
	}
	// isShrunk assumes that the log's files now have this much space.
	isShrunk := func(s *Storage, space int64) bool {
		u := usage{backlog: 100 * gib, files: 100 * gib, space: space, isShort: true, hasCaughtUp: true}
		return s.shrinkage.update(u, time.Unix(2001, 0))
	}
	expect.Equal(t, "other files have grown while the node was down", isShrunk(restart(0), 60*gib), true)
	expect.Equal(t, "the reserve was raised", isShrunk(restart(40*gib), 60*gib), false)
	expect.Equal(t, "another restart before the space is freed", isShrunk(restart(40*gib), 60*gib), false)
	expect.Equal(t, "both", isShrunk(restart(40*gib), 35*gib), true)

	restart(40 * gib).saveMinFree(usage{hasCaughtUp: true})
	expect.Equal(t, "other files after the log has fitted again", isShrunk(restart(40*gib), 60*gib), true)
	expect.NoError(t, os.WriteFile(filepath.Join(s.options.Dir, minFreeFile), []byte("damaged"), 0o600))
	expect.Equal(t, "the earlier reserve is unknown", isShrunk(restart(80*gib), 60*gib), true)
}

func TestShrunkDiskIsRememberedUntilItHasRoom(t *testing.T) {
	s, _, _ := openStorage(t, math.MaxInt64, math.MaxInt64/2)
	options := s.options
	options.HasCaughtUp = func() bool { return false }
	afterRestart := func() bool { return expect.Value(Open(options, time.Unix(2000, 0))).State().Shortage.HasShrunk }
	checkDiskAt(t, s, 1010)
	expect.Equal(t, "shrunk after a restart", afterRestart(), true)
	s.options.MinFreeBytes = 0
	checkDiskAt(t, s, 1020)
	expect.Equal(t, "shrunk after it has had room", afterRestart(), false)
}
