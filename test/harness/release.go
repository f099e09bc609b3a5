package harness

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

// The commits of the releases.
const (
	Release010 = "79c27bd"
	Release100 = "cb4a8d1"
	Release110 = "2d81368"
	Release120 = "bdb8e87"
	Release130 = "4c4bd35"
	Release140 = "bfebe06"
	Release150 = "15e49f8"
	Release160 = "1fcc131"
	Release170 = "5adaeb0"
	Release180 = "9daa1db"
	Release190 = "4abcba1"

	Release1100 = "cb5abcd"
	Release1110 = "c6c2a1e"
	Release1120 = "22c85c9"
	Release1130 = "fd29545"
	Release1140 = "baf1ba0"
)

// Releases lists the commits of all releases, oldest first.
var Releases = []string{
	Release010, Release100, Release110, Release120, Release130, Release140, Release150, Release160, Release170,
	Release180, Release190, Release1100, Release1110, Release1120, Release1130, Release1140,
}

// IsSince reports whether a commit is the given release, a later one, or not listed yet.
func IsSince(commit, release string) bool {
	return !slices.Contains(Releases[:slices.Index(Releases, release)], commit)
}

// Version returns the content of the repository's VERSION file.
func Version() string {
	return strings.TrimSpace(string(expect.Value(os.ReadFile(filepath.Join(Root(), "VERSION")))))
}

var releaseBuilds sync.Mutex

// ReleaseSource unpacks the source of a commit into a temporary directory.
func ReleaseSource(t testing.TB, commit string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	archive := filepath.Join(dir, "source.tar")
	if err := runIn(Root(), "git", "archive", "--output", archive, commit); err != nil {
		expect.Missing(t, "the repository's history lacks commit %s: %v", commit, err)
	}
	expect.NoError(t, runIn(dir, "tar", "-xf", archive))
	return dir
}

// ReleaseBinary returns the path of the binary of a commit. It builds the binary once, and keeps it in bin/releases.
func ReleaseBinary(t testing.TB, commit string) string {
	t.Helper()
	releaseBuilds.Lock()
	defer releaseBuilds.Unlock()
	binary := filepath.Join(Root(), "bin", "releases", "highlander-"+commit)
	if _, err := os.Stat(binary); err == nil {
		return binary
	}
	draft := fmt.Sprint(binary, ".", os.Getpid()) // another test process may build it as well
	expect.NoError(t, runIn(ReleaseSource(t, commit), "go", "build", "-buildvcs=false", "-o", draft, "./cmd/highlander"))
	expect.NoError(t, os.Rename(draft, binary))
	return binary
}

// FixturePath returns the path of a file of test/upgrade/testdata, which has what each release wrote and offered.
func FixturePath(commit, suffix string) string {
	return filepath.Join(Root(), "test", "upgrade", "testdata", commit+suffix)
}

// UnpackFixture gives a node that is named n1 the data directory that a release has written.
func (n *Node) UnpackFixture(commit string) {
	n.t.Helper()
	expect.NoError(n.t, os.MkdirAll(n.Dir, 0o750))
	expect.NoError(n.t, runIn(n.Dir, "tar", "--no-same-owner", "-xzf", FixturePath(commit, ".tar.gz")))
}

// OwnCommand runs an admin command with the node's own binary, which may be of another release than that under test.
func (n *Node) OwnCommand(args ...string) (stdout string, err error) {
	binary, _ := n.binary()
	cmd := exec.Command(binary, append(args, "--storage.path", n.Dir)...)
	cmd.Env = environment("HIGHLANDER_YES=true")
	out, err := cmd.Output()
	if failed := (*exec.ExitError)(nil); errors.As(err, &failed) {
		err = fmt.Errorf("highlander %v: %w: %s", args, err, failed.Stderr)
	}
	return string(out), err
}

func runIn(dir, program string, args ...string) error {
	cmd := exec.Command(program, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s %v: %w: %s", program, args, err, out)
	}
	return nil
}
