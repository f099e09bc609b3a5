package legacy

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"reflect"
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

// step is an entry of testdata/random.json.gz. That file has 1,500 random entries of every kind, as package fsm of 0.1.0
// has encoded and applied them: with duplicates, requests in parts, and commands that it did not carry out.
type step struct {
	Entry    []byte
	Accepted bool   // the entry is a batch that 0.1.0 accepted
	State    []byte // the snapshot of 0.1.0 after every hundredth entry
}

func readSteps(t testing.TB) (steps []step) {
	packed := expect.Value(gzip.NewReader(bytes.NewReader(expect.Value(os.ReadFile("testdata/random.json.gz")))))
	expect.NoError(t, json.NewDecoder(packed).Decode(&steps))
	return steps
}

// translatorAt returns a translator that begins with an old snapshot, or with an empty state.
func translatorAt(t *testing.T, old []byte) *translator {
	tr := &translator{state: fsm.New(fsm.Options{}), requests: newRequests()}
	if old != nil {
		state, seen, err := convertState(old)
		expect.NoError(t, err, tr.state.Restore(io.NopCloser(bytes.NewReader(state))))
		tr.requests = seen
	}
	return tr
}

// FSM-1 across the conversion: from whichever snapshot a node begins, it writes the same entries, accepts the batches
// that 0.1.0 accepted, and comes to the state of each later snapshot.
func TestEveryStartLeadsToTheSameEntriesAndState(t *testing.T) {
	steps := readSteps(t)
	entries, duplicates := make([][]byte, len(steps)), 0
	for start := 0; start < len(steps); start += 100 {
		tr := translatorAt(t, nil)
		if start > 0 {
			tr = translatorAt(t, steps[start-1].State)
		}
		for i := start; i < len(steps); i++ {
			index, where := uint64(i+1), fmt.Sprintf("entry %d from snapshot %d", i+1, start)
			entry := expect.Value(tr.translate(index, steps[i].Entry))
			if start == 0 {
				entries[i] = entry
			}
			expect.Equal(t, where, string(entry), string(entries[i]))
			isBatch := fsm.Kind(entry[1]) == fsm.KindBatch
			expect.Equal(t, "acceptance of "+where, isBatch && !tr.state.NotAccepted(index), steps[i].Accepted)
			if entry[1] != steps[i].Entry[1] {
				duplicates++
			}
			if steps[i].State != nil {
				checkSameState(t, where, tr.state, translatorAt(t, steps[i].State).state)
			}
		}
	}
	if duplicates == 0 {
		t.Error("no batch was a duplicate")
	}
}

func checkSameState(t *testing.T, where string, got, want *fsm.FSM) {
	t.Helper()
	same := reflect.DeepEqual(got.Groups(), want.Groups()) && reflect.DeepEqual(got.Destinations(), want.Destinations()) &&
		reflect.DeepEqual(got.DeadLetters(), want.DeadLetters()) && got.FeatureLevel() == want.FeatureLevel()
	if !same {
		t.Fatalf("%s:\n got %+v %+v %+v\nwant %+v %+v %+v", where,
			got.Groups(), got.Destinations(), got.DeadLetters(), want.Groups(), want.Destinations(), want.DeadLetters())
	}
}

// No input makes a reader panic or loop.
func FuzzOldFormats(f *testing.F) {
	steps := readSteps(f)
	for _, s := range steps[:40] {
		f.Add(s.Entry)
	}
	f.Add(steps[99].State)
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _, _ = convertState(data)
		tr := &translator{state: fsm.New(fsm.Options{Fatal: func(error) {}}), requests: newRequests()}
		if entry, err := tr.translate(1, data); err == nil {
			_, _, err = fsm.Decode(entry)
			expect.NoError(t, err)
		}
	})
}
