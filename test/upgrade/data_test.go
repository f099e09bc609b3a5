package upgrade

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// withFixture prepares a node on the data directory that a release has written.
func withFixture(t *testing.T, commit string) (*Scenario, *harness.Node) {
	t.Parallel()
	s := NewScenario(t, 1)
	s.Nodes[0].UnpackFixture(commit)
	return s, s.Nodes[0]
}

// checkFilled requires the sources and the pause that Fill has left.
func (s *Scenario) checkFilled() {
	s.T.Helper()
	g := s.WaitGroup("g", "to be known", func(g harness.Group) bool { return g.Name != "" })
	h, _ := s.Status().Group("h")
	expect.Equal(s.T, "current and pinned source of g, weights of a and c",
		fmt.Sprint(g.Current, " ", g.Pinned, " ", g.Source("a").Weight, " ", h.Source("c").Weight), "b b 7 3")
	expect.Equal(s.T, "switchovers of g", len(g.Switchovers), 2)
	expect.Equal(s.T, "duplicates of h", h.Samples.Duplicate, 20)
	expect.Equal(s.T, "state of archive", s.Destination("archive").State, "paused")
	expect.Equal(s.T, "dead letters", len(s.DeadLetters()), 2)
}

// checkFixtureArrives requires that a running node has the state of a fixture, and delivers exactly its backlog.
func (s *Scenario) checkFixtureArrives(commit string) {
	s.T.Helper()
	want := ReadFixture(s.T, commit)
	s.WaitReady()
	s.checkFilled()
	s.WaitDrained("lts")
	expect.Equal(s.T, "samples at lts", DigestOf(Arrived(s.T, s.Storage)), want.Undelivered)

	archive, was := s.Destination("archive"), want.Destinations[0]
	expect.Equal(s.T, "cursor of archive", archive.Cursor, was.Cursor)
	expect.Equal(s.T, "backlog of archive", archive.Backlog, was.Backlog)
	expect.Equal(s.T, "samples at the paused archive", s.Archive.Log.ReceivedCount(), 0)
	s.Command("destination", "resume", "archive")
	for _, id := range s.DeadLetters() {
		s.Command("dead-letter", "retry", id)
	}
	s.WaitDrained("archive")
	s.WaitDrained("lts")
	ofGroupH := 14*20 - int(archive.Samples.Dropped["relabel"]) // the requests of source c that archive has still to drop
	expect.Equal(s.T, "samples at archive", len(Arrived(s.T, s.Archive)), int(was.Backlog.Samples)-ofGroupH)
	expect.Equal(s.T, "samples at lts with the dead letters", len(Arrived(s.T, s.Storage)), want.Undelivered.Samples+2)
	s.WaitCounters()
}

// The directory of each release opens whole: backlog, cursors, pause, current source, pin, weights and dead letters.
func TestFixturesOpenWhole(t *testing.T) {
	t.Parallel()
	for _, commit := range harness.Releases {
		t.Run(commit, func(t *testing.T) {
			s, n := withFixture(t, commit)
			n.Start()
			s.checkFixtureArrives(commit)
			n.Stop()
			n.Start().WaitReady()
			expect.Equal(t, "a conversion at the second start", strings.Contains(n.Process.Output(), "convert"), false)
		})
	}
}

// The node is killed ever later in its conversion, until one attempt gets through.
func TestKillsDuringConversionLoseNothing(t *testing.T) {
	s, n := withFixture(t, harness.Release010)
	s.Storage.Down()
	interrupted := 0
	for delay := time.Duration(0); delay < expect.Patience; delay += delay/4 + time.Millisecond {
		n.Start().Process.WaitOutput(t, "highlander is starting")
		time.Sleep(delay)
		n.Kill()
		if _, err := os.Stat(filepath.Join(n.Dir, "converting")); err == nil {
			interrupted++
		} else if _, err := os.Stat(filepath.Join(n.Dir, "raft.db")); err == nil {
			break
		}
	}
	t.Logf("%d kills interrupted the conversion", interrupted)
	s.Storage.Up()
	n.Start()
	s.checkFixtureArrives(harness.Release010)
}

// contentsOf returns a hash of each file and directory below dir, by its path.
func contentsOf(t *testing.T, dir string) map[string]string {
	contents := map[string]string{}
	expect.NoError(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		var data []byte
		if err == nil && entry.Type().IsRegular() {
			data, err = os.ReadFile(path)
		}
		contents[path] = fmt.Sprintf("%x", sha256.Sum256(data))
		return err
	}))
	return contents
}

// checkRefused requires that each command fails with a text, and leaves the node's directory as it is.
func checkRefused(t *testing.T, n *harness.Node, text string, commands ...string) {
	t.Helper()
	before := contentsOf(t, n.Dir)
	for _, command := range commands {
		args := strings.Fields(command)
		if !strings.HasPrefix(command, "wal") {
			n.WriteConfig()
			args = append(args, "--config.file", n.ConfigFile())
		}
		if got := n.Command(args...); got.Code != 1 || !strings.Contains(got.Stderr, text) {
			t.Errorf("%s: %+v, want exit status 1 and %q", command, got, text)
		}
		if after := contentsOf(t, n.Dir); !maps.Equal(before, after) {
			t.Fatalf("%s has changed the directory from\n%v\nto\n%v", command, before, after)
		}
	}
}

// Only `run` converts a directory. Other commands say so, and change nothing.
func TestRecoverLeavesOldDirectoryAlone(t *testing.T) {
	_, n := withFixture(t, harness.Release010)
	checkRefused(t, n, "`highlander run` converts it", "cluster recover", "wal dump")
	if got := n.Command("wal", "verify"); got.Code != 0 || !strings.Contains(got.Stderr, "highlander 0.1.0") {
		t.Errorf("wal verify: %+v, want success, and a word about 0.1.0", got)
	}
}

// A wrong version that is started on a directory refuses it, but writes into it first. The right one repairs that.
func TestStartOfWrongReleaseLosesNothing(t *testing.T) {
	t.Parallel()
	t.Run("1.0.0", func(t *testing.T) { startWrongReleases(t, false) })
	t.Run("1.0.0, then 0.1.0 again", func(t *testing.T) { startWrongReleases(t, true) })
}

func startWrongReleases(t *testing.T, triesOldRelease bool) {
	t.Parallel()
	s := NewScenario(t, 1)
	s.UseRelease(harness.Release010)
	n := s.Nodes[0].Start().WaitReady()
	s.Storage.Down()
	s.Source("a").Burst(50) // the log still begins at index 1, so the wrong versions get furthest
	n.Stop()
	delete(n.Config, "handover")

	n.Program = harness.ReleaseBinary(t, harness.Release100)
	n.Start().WaitEnd("damaged data directory")
	expect.Value(n.OwnCommand("cluster", "recover", "--config.file", n.ConfigFile()))
	if triesOldRelease {
		n.Program = harness.ReleaseBinary(t, harness.Release010)
		n.Start().WaitEnd()
	}
	n.Program = ""
	n.Start().WaitReady().Stop()

	n.Program = harness.ReleaseBinary(t, harness.Release010)
	n.Start().WaitEnd()
	n.Program = ""
	s.Storage.Up()
	n.Start()
	s.Finish()
	expect.Equal(t, "samples at lts", len(Arrived(s.T, s.Storage)), 1000)
}

// A tenant that seems to have changed would restart the destination's verified time range.
func TestRecordedTenantsOfAReleaseShowOnlyRealChanges(t *testing.T) {
	s, n := withFixture(t, harness.Release1120)
	lts := s.Storage.Destination()
	lts["headers"] = harness.Map{"X-Scope-OrgID": "other"}
	n.Config["remote_write"].([]harness.Map)[0] = lts
	n.Start().WaitReady()
	s.WaitDrained("lts") // delivery begins after the import
	n.Stop()
	var changed []string
	for line := range strings.Lines(n.Must("wal", "dump", "--output", "json")) {
		var entry struct {
			Kind   string        `json:"kind"`
			Detail fsm.Configure `json:"detail"`
		}
		if json.Unmarshal([]byte(line), &entry) != nil || entry.Kind != "configure" {
			continue
		}
		for _, d := range entry.Detail.Destinations {
			if d.TenantChanged > 0 {
				changed = append(changed, d.Name)
			}
		}
	}
	expect.Equal(t, "destinations with another tenant", strings.Join(changed, " "), "lts")
}
