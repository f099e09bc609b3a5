package cluster_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/cluster/raftstore"
	"github.com/highlander-io/highlander/test/expect"
)

func openDir(t *testing.T, path, name string, rejoin bool) (*cluster.Dir, error) {
	t.Helper()
	d, err := cluster.OpenDir(path, cluster.DirOptions{Name: name, Rejoin: rejoin})
	if err == nil {
		t.Cleanup(func() { d.Close() })
	}
	return d, err
}

// makeDir opens or makes the data directory of a stopped node, and lets edit change its identity.
func makeDir(t testing.TB, path, name string, edit func(*cluster.Identity)) cluster.Identity {
	t.Helper()
	d, err := cluster.OpenDir(path, cluster.DirOptions{Name: name})
	expect.NoError(t, err)
	id := d.Identity()
	edit(&id)
	expect.NoError(t, d.Close(), os.WriteFile(filepath.Join(path, cluster.IdentityFile), []byte(identityText(id)), 0o600))
	return id
}

// identityText returns the content of node.json for an identity.
func identityText(id cluster.Identity) string {
	text := expect.Value(json.Marshal(id))
	return fmt.Sprintf(`{"checksum":"%08x",%s`, crc32.Checksum(text, crc32.MakeTable(crc32.Castagnoli)), text[1:])
}

func TestDirectoriesThatAreRefused(t *testing.T) {
	write := func(name, text string) func(string) {
		return func(path string) { expect.NoError(t, os.WriteFile(filepath.Join(path, name), []byte(text), 0o600)) }
	}
	left := func(path string) { makeDir(t, path, "n1", func(id *cluster.Identity) { id.Left = true }) }
	used := func(path string) { makeDir(t, path, "n1", func(*cluster.Identity) {}) }
	locked := func(path string) { _, _ = openDir(t, path, "n1", false) }
	ofVersion := func(version int) string {
		return identityText(cluster.Identity{Version: version, Name: "n1", UUID: "u"})
	}
	for name, test := range map[string]struct {
		node  string
		setUp func(path string)
		want  []string
	}{
		"in use":           {"n1", locked, []string{"is in use by another process", cluster.LockFile}},
		"another node's":   {"n2", used, []string{`belongs to node "n1"`, `not to "n2"`}},
		"left":             {"n1", left, []string{"has left its cluster", "cluster.rejoin"}},
		"identity lost":    {"n1", write(raftstore.TermFile, "x"), []string{"but no node.json", "raft.db"}},
		"identity damaged": {"n1", write(cluster.IdentityFile, "{"), []string{cluster.ErrDamaged.Error(), cluster.IdentityFile}},
		"a bracket behind the identity": {
			"n1", write(cluster.IdentityFile, ofVersion(cluster.IdentityVersion)+"]"), []string{cluster.IdentityFile, "not one JSON value"},
		},
		"newer version":          {"n1", write(cluster.IdentityFile, ofVersion(9)), []string{"version 9"}},
		"newer version, new key": {"n1", write(cluster.IdentityFile, `{"version":9,"name":"n1","mood":"good"}`), []string{"version 9"}},
		"bad name":               {"a/b", func(string) {}, []string{`node name "a/b"`}},
		"name with a newline":    {"a\nb", func(string) {}, []string{"node name"}},
	} {
		path := t.TempDir()
		test.setUp(path)
		_, err := openDir(t, path, test.node, false)
		for _, want := range test.want {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: error %v lacks %q", name, err, want)
			}
		}
	}
}

// CLU-5: damage to node.json never turns a node into another one, nor makes it forget that it has acknowledged entries.
func TestIdentityDamageIsNoticed(t *testing.T) {
	_, one := startOne(t)
	expect.EventuallyTrue(t, "the node notes its vote", func() bool { return one.dir.Identity().Voter })
	one.stop()
	want := cluster.Identity{Version: cluster.IdentityVersion, Name: "n1", UUID: one.uuid(), Cluster: one.cluster()}
	want.Alone, want.HasEntries, want.Voter = true, true, true
	file := filepath.Join(one.path, cluster.IdentityFile)
	read := func(text []byte) (cluster.Identity, error) {
		expect.NoError(t, os.Remove(file), os.WriteFile(file, text, 0o600))
		d, err := cluster.OpenDir(one.path, cluster.DirOptions{Rejoin: true}) // the directory knows its name
		if err != nil {
			return cluster.Identity{}, err
		}
		return d.Identity(), d.Close()
	}
	whole := expect.Value(os.ReadFile(file))
	expect.Equal(t, "identity", expect.Value(read(whole)), want)
	refused := 0
	try := func(damaged []byte) {
		got, err := read(damaged)
		if err != nil {
			refused++
		} else if got != want {
			t.Errorf("%q passes for %+v", damaged, got)
		}
	}
	for at := range whole {
		for bit := range 8 {
			flipped := bytes.Clone(whole)
			flipped[at] ^= 1 << bit
			try(flipped)
		}
		try(whole[:at])
	}
	if refused < 5*len(whole) {
		t.Errorf("only %d of %d changes were refused", refused, 9*len(whole))
	}
}

// The node can change its identity on a full disk, since it has reserved the space before.
func TestIdentityHasRoomForItsNextChange(t *testing.T) {
	waiting := newRig(t).nodes(2)[0].start()
	stat := func(name string) (s unix.Stat_t) {
		t.Helper()
		expect.NoError(t, unix.Stat(filepath.Join(waiting.path, name), &s))
		return s
	}
	for range 3 {
		kept := stat(cluster.IdentityFile + raftstore.TemporarySuffix)
		if kept.Blocks*512 < cluster.IdentityBytesMax {
			t.Fatalf("%d blocks are kept", kept.Blocks)
		}
		expect.NoError(t, waiting.post("/cluster/v1/promise", `{"cluster":"c"}`))
		if now := stat(cluster.IdentityFile); now.Ino != kept.Ino || now.Size > cluster.IdentityBytesMax {
			t.Errorf("%+v was written, %+v was kept for it", now, kept)
		}
	}
}
