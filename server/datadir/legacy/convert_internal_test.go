package legacy

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/wal"
)

var options = Options{
	SegmentBytes: 1 << 20, Logger: slog.New(slog.DiscardHandler),
	FreeBytes: func(string) (int64, error) { return 1 << 40, nil },
}

// oldDir returns a conversion of the data directory that 0.1.0 has written for the tests of upgrades.
func oldDir(t *testing.T) (*conversion, *cluster.Dir) {
	path := t.TempDir()
	unpack := exec.Command("tar", "--no-same-owner", "-xzf", "../../../test/upgrade/testdata/79c27bd.tar.gz", "-C", path)
	expect.NoError(t, unpack.Run())
	dir := expect.Value(cluster.OpenDir(path, cluster.DirOptions{}))
	t.Cleanup(func() { dir.Close() })
	return &conversion{options, path, filepath.Join(path, stagingDir), dir.Identity()}, dir
}

// describe returns the entries and the newest snapshot of a directory.
func describe(t *testing.T, dir string) string {
	var text strings.Builder
	expect.NoError(t, wal.Dump(filepath.Join(dir, logDir), 0, 0, func(e wal.Entry) error {
		fmt.Fprint(&text, e.Index, e.Term, e.Type, string(e.Data))
		return nil
	}))
	index, state, err := cluster.PeekSnapshot(dir)
	expect.NoError(t, err)
	return fmt.Sprint(text.String(), index, string(state))
}

// A crash after any step that changes the names in the directory leads to the same result at the next attempt.
func TestConversionGoesOnAfterEachStep(t *testing.T) {
	expect.Slow(t)
	remove := func(name string) func(*conversion) error {
		return func(c *conversion) error { return os.RemoveAll(filepath.Join(c.dir, name)) }
	}
	move := func(name string) func(*conversion) error {
		return func(c *conversion) error {
			return os.Rename(filepath.Join(c.staging, name), filepath.Join(c.dir, name))
		}
	}
	steps := []func(*conversion) error{
		func(c *conversion) error { return c.stage(t.Context()) }, (*conversion).commit,
		remove("wal/first"), remove(logDir), move(logDir), remove(snapshotsDir), move(snapshotsDir), move(termFile),
		remove(stagingDir + "/" + voteFile),
	}
	want := ""
	for done := range len(steps) + 1 {
		c, dir := oldDir(t)
		for _, step := range steps[:done] {
			expect.NoError(t, step(c))
		}
		expect.Equal(t, "an unfinished conversion is found", Found(c.dir), true)
		expect.NoError(t, Convert(t.Context(), dir, options))
		if done == 0 {
			want = describe(t, c.dir)
		}
		if describe(t, c.dir) != want || Found(c.dir) || !exists(c.dir, termFile) {
			t.Errorf("another result after %d steps", done)
		}
	}
}

// `cluster recover` of 0.1.0 writes a new file vote, and 0.1.0 may accept samples afterwards.
func TestStagedCopyDoesNotReplaceLogThatWasUsedAgain(t *testing.T) {
	c, dir := oldDir(t)
	expect.NoError(t, c.stage(t.Context()))
	expect.NoError(t, c.commit())
	vote := expect.Value(os.ReadFile(filepath.Join(c.staging, voteFile)))
	expect.NoError(t, os.WriteFile(filepath.Join(c.dir, voteFile), vote, 0o640))
	err := Convert(t.Context(), dir, options)
	if err == nil || !strings.Contains(err.Error(), "0.1.0 has used the directory") || !exists(c.staging, logDir) {
		t.Fatalf("error %v, want a refusal that keeps both logs", err)
	}
	expect.NoError(t, os.RemoveAll(c.staging))
	expect.NoError(t, Convert(t.Context(), dir, options))
}

func flipByte(t *testing.T, pattern string, which int, offsets ...int) {
	file := expect.Value(filepath.Glob(pattern))[which]
	data := expect.Value(os.ReadFile(file))
	for _, offset := range offsets {
		data[offset] ^= 1
	}
	expect.NoError(t, os.WriteFile(file, data, 0o640))
}

// A conversion that cannot be completed says why, and leaves the old files as they are.
func TestFailedConversionChangesNothing(t *testing.T) {
	stopped, stop := context.WithCancel(t.Context())
	stop()
	for text, prepare := range map[string]func(dir string) context.Context{
		"context canceled": func(string) context.Context { return stopped },
		"corrupt segment": func(dir string) context.Context {
			flipByte(t, filepath.Join(dir, logDir, "*.wal"), 2, 500000)
			return t.Context()
		},
		"oldest intact snapshot": func(dir string) context.Context {
			flipByte(t, filepath.Join(dir, snapshotsDir, "*"), 0, 100)
			return t.Context()
		},
		"link or a mount point": func(dir string) context.Context {
			log, elsewhere := filepath.Join(dir, logDir), filepath.Join(dir, "elsewhere")
			expect.NoError(t, os.Rename(log, elsewhere), os.Symlink(elsewhere, log))
			return t.Context()
		},
	} {
		c, dir := oldDir(t)
		ctx := prepare(c.dir)
		sums := func() string {
			return string(expect.Value(exec.Command("find", c.dir, "-type", "f", "-exec", "cksum", "{}", "+").Output()))
		}
		before := sums()
		expect.Error(t, Convert(ctx, dir, options), nil, text)
		expect.Equal(t, "the files after "+text, sums(), before)
	}
}

// Damage that 0.1.0 would have survived does not stop the conversion.
func TestDamageToSpareCopiesIsSurvived(t *testing.T) {
	c, dir := oldDir(t)
	want, _, err := readVote(c.dir)
	flipByte(t, filepath.Join(c.dir, voteFile), 0, 40)
	flipByte(t, filepath.Join(c.dir, snapshotsDir, "*"), 1, 100)
	got, _, err2 := readVote(c.dir)
	expect.NoError(t, err, err2, Convert(t.Context(), dir, options))
	expect.Equal(t, "term and vote", fmt.Sprint(got), fmt.Sprint(want))
	expect.Equal(t, "a vote in the fixture", want.Term > 0 && len(want.Candidate) > 0 && want.Cluster == c.id.Cluster, true)
}

// Without its term and vote a node must not start, but `cluster recover` can keep its backlog.
func TestLostVoteIsNotInvented(t *testing.T) {
	c, dir := oldDir(t)
	expect.NoError(t, os.Remove(filepath.Join(c.dir, voteFile)), Convert(t.Context(), dir, options))
	_, err := os.Stat(filepath.Join(c.dir, termFile))
	expect.Equal(t, "raft.db is missing", errors.Is(err, os.ErrNotExist), true)
	expect.Equal(t, "the rest is converted", Found(c.dir), false)
}
