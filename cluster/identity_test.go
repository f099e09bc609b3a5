package cluster

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/highlander-io/highlander/cluster/raftstore"
	"github.com/highlander-io/highlander/test/expect"
)

func openDir(t *testing.T, path, name string, rejoin bool) (*Dir, error) {
	t.Helper()
	d, err := OpenDir(path, name, rejoin)
	if err == nil {
		t.Cleanup(func() { d.Close() })
	}
	return d, err
}

// makeDir opens or makes the data directory of a stopped node, and lets edit change its identity.
func makeDir(t testing.TB, path, name string, edit func(*Identity)) Identity {
	t.Helper()
	d, err := OpenDir(path, name, false)
	expect.NoError(t, err)
	expect.NoError(t, d.changeIdentity(func(id *Identity) error { edit(id); return nil }), d.Close())
	return d.Identity()
}

func TestDirectoriesThatAreRefused(t *testing.T) {
	write := func(name, text string) func(string) {
		return func(path string) { expect.NoError(t, os.WriteFile(filepath.Join(path, name), []byte(text), 0o600)) }
	}
	left := func(path string) { makeDir(t, path, "n1", func(id *Identity) { id.Left = true }) }
	for name, test := range map[string]struct {
		node  string
		setUp func(path string)
		want  []string
	}{
		"in use":                           {"n1", func(path string) { _, _ = openDir(t, path, "n1", false) }, []string{"is in use by another process", lockFile}},
		"another node's":                   {"n2", func(path string) { makeDir(t, path, "n1", func(*Identity) {}) }, []string{`belongs to node "n1"`, `not to "n2"`}},
		"left":                             {"n1", left, []string{"has left its cluster", "cluster.rejoin"}},
		"identity lost":                    {"n1", write(raftstore.TermFile, "x"), []string{"but no node.json", "raft.db"}},
		"identity damaged":                 {"n1", write(identityFile, "{"), []string{ErrDamaged.Error(), identityFile}},
		"a bracket behind the identity":    {"n1", write(identityFile, string(encodeIdentity(Identity{Version: identityVersion, Name: "n1", UUID: "u"}))+"]"), []string{identityFile, "not one JSON value"}},
		"newer version":                    {"n1", write(identityFile, string(encodeIdentity(Identity{Version: 9, Name: "n1", UUID: "u"}))), []string{"version 9"}},
		"newer version with another value": {"n1", write(identityFile, `{"version":9,"name":"n1","mood":"good"}`), []string{"version 9"}},
		"bad name":                         {"a/b", func(string) {}, []string{`node name "a/b"`}},
		"name with a newline":              {"a\nb", func(string) {}, []string{"node name"}},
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
	path := t.TempDir()
	want := makeDir(t, path, "n1", func(id *Identity) { id.Cluster, id.Alone, id.HasEntries, id.Voter = "c", true, true, true })
	d, err := OpenDir(path, "", false) // the directory knows its name
	expect.NoError(t, err)
	if got := d.Identity(); !reflect.DeepEqual(got, want) {
		t.Errorf("identity is %+v, was %+v", got, want)
	}
	expect.NoError(t, d.Close())
	whole, err := os.ReadFile(filepath.Join(path, identityFile))
	expect.NoError(t, err)
	refused := 0
	try := func(damaged []byte) {
		got, err := decodeIdentity(damaged)
		if err != nil {
			refused++
		} else if !reflect.DeepEqual(got, want) {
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
	path := t.TempDir()
	d, err := openDir(t, path, "n1", false)
	expect.NoError(t, err)
	stat := func(name string) (s unix.Stat_t) {
		t.Helper()
		expect.NoError(t, unix.Stat(filepath.Join(path, name), &s))
		return s
	}
	for range 3 {
		kept := stat(identityFile + raftstore.TemporarySuffix)
		if kept.Blocks*512 < identityBytesMax {
			t.Fatalf("%d blocks are kept", kept.Blocks)
		}
		expect.NoError(t, d.promiseTo("c", true))
		if now := stat(identityFile); now.Ino != kept.Ino || now.Size > identityBytesMax {
			t.Errorf("%+v was written, %+v was kept for it", now, kept)
		}
	}
}

// FuzzDecodeIdentity reads arbitrary content of node.json. An accepted identity has a name and a UUID, and stays the same when it is
// written and read again.
func FuzzDecodeIdentity(f *testing.F) {
	for _, id := range []Identity{
		{Version: identityVersion, Name: "n1", UUID: "u1"},
		{Version: identityVersion, Name: "n1", UUID: "u1", Cluster: "c1", HasEntries: true, Voter: true, Alone: true, Left: true},
	} {
		f.Add(encodeIdentity(id))
	}
	f.Add([]byte(`{"version":2}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		id, err := decodeIdentity(text)
		if err != nil {
			return
		}
		if id.Version != identityVersion || id.Name == "" || id.UUID == "" || !json.Valid(text) {
			t.Fatalf("CLU-5: %q passes for %+v", text, id)
		}
		if got, err := decodeIdentity(encodeIdentity(id)); err != nil || !bytes.Equal(encodeIdentity(got), encodeIdentity(id)) {
			t.Fatalf("%+v is read again as %+v, %v", id, got, err)
		}
	})
}
