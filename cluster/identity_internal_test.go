package cluster

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

// CLU-1: a directory with entries of one cluster notes no entries of another one.
func TestEntriesOfAnotherClusterAreNotNoted(t *testing.T) {
	d := expect.Value(OpenDir(t.TempDir(), DirOptions{Name: "n1"}))
	defer d.Close()
	expect.NoError(t, d.promiseTo("c", true), d.markHasEntries("c"))
	expect.Error(t, d.markHasEntries("other"), errMoved, "")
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
