package fsm_test

import (
	"bytes"
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

func goldenBatch() *fsm.Batch {
	return &fsm.Batch{
		Group: fsm.GroupID{Tenant: "t", Name: "prod"}, Source: "a", Epoch: 300,
		RequestID: fsm.RequestID{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16}, Part: 2, Parts: 3, Protocol: wire.V2,
		Counts: wire.Counts{Series: 1, Floats: 200, Histograms: 3, Exemplars: 4, Metadata: 5, Texts: 6, MinTime: -1, MaxTime: 1_700_000_000_000},
		Time:   1_700_000_000_500, Flags: fsm.FlagBackfill, Body: []byte("body"),
	}
}

type goldenCase struct {
	name    string
	command any
	entry   string
}

// golden has an entry of each kind in the format of version 1, which never changes.
var golden = []goldenCase{
	{"batch", goldenBatch(), "\x01\x01" + "\x01t\x04prod\x01a" + "\xac\x02" + "\x01\x02\x03\x04\x05\x06\x07\x08\x09\x0a\x0b\x0c\x0d\x0e\x0f\x10" + "\x02\x03" + "\x02" +
		"\x01\xc8\x01\x03\x04\x05\x06" + "\x01" + "\x80\xa0\xab\xfe\xf9b" + "\xe8\xa7\xab\xfe\xf9b" + "\x02" + "body"},
	{"dead letter", &fsm.DeadLetter{ID: "id", Destination: "lts", Group: fsm.GroupID{Name: "prod"}, Source: "a", Index: 300,
		Protocol: wire.V1, Samples: 2,
		Status: 400, Answer: "too old", Time: 1_700_000_000_500, Body: []byte("body")},
		"\x01\x06" + "\x02id\x03lts\x01a" + "\x00\x04prod" + "\x01" + "\xac\x02\x02" + "\xe8\xa7\xab\xfe\xf9b" + "\x90\x03\x07too old" + "body"},
	{"switchover", &fsm.Switchover{Group: fsm.GroupID{Tenant: "t", Name: "prod"}, FromEpoch: 3, To: "b", Reason: fsm.ReasonSilence,
		Time: 5},
		"\x01\x02" + "\x01t\x04prod" + "\x01b\x07silence" + "\x03\x00" + "\x0a"},
	{"switchover with cutoffs", &fsm.Switchover{Group: fsm.GroupID{Name: "prod"}, FromEpoch: 3, To: "b", Reason: fsm.ReasonLag,
		Time: 5, CutoffsFrom: 2},
		"\x01\x02" + "\x00\x04prod" + "\x01b\x03lag" + "\x03\x02" + "\x0a"},
	{"switchover end", &fsm.SwitchoverEnd{Group: fsm.GroupID{Name: "prod"}, Epoch: 4, Time: 5, LogOnly: true, Boundary: 3},
		"\x01\x0a" + "\x00\x04prod" + "\x04" + "\x0a\x06" + "\x01"},
	{"source", &fsm.SourceOp{Op: fsm.OpWeight, Group: fsm.GroupID{Name: "prod"}, Source: "b", Weight: 7, Time: 5},
		"\x01\x03" + "\x06weight" + "\x00\x04prod" + "\x01b" + "\x07" + "\x0a"},
	{"destination", &fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts", URL: "http://lts/write", Time: 5},
		"\x01\x04" + "\x08register" + "\x03lts" + "\x10http://lts/write" + "\x0a"},
	{"configure", &fsm.Configure{
		Destinations: []fsm.Configured{{
			Name: "new", FormerName: "old", URL: "http://lts", Entry: fsm.Entry{Tenant: "t", Account: "a", Login: "l", Rules: "null"}, TenantChanged: 1,
		}},
		Unconfigured: []string{"gone"}, GiveUp: "x", Time: 5,
		Past: []fsm.Change{{Index: 3, Destination: "y", Before: fsm.Entry{IsFlag: true}, After: fsm.Entry{Rules: "r"}, IsGivenUp: true}},
	},
		"\x01\x20" + "\x01\x03new\x03old\x0ahttp://lts" + "\x01t\x01a\x01l\x04null\x00" + "\x02" + "\x01\x04gone" + "\x01x" +
			"\x01\x03\x01y" + "\x00\x00\x00\x00\x01" + "\x00\x00\x00\x01r\x00" + "\x01" + "\x0a"},
	{"site", &fsm.SiteOp{Group: fsm.GroupID{Tenant: "t", Name: "east"}, IsSite: true, Time: 5},
		"\x01\x21" + "\x01t\x04east" + "\x01" + "\x0a"},
	{"cursor", &fsm.CursorMove{Destination: "lts", From: 3, To: 9, Entries: 2, Samples: 15, Bytes: 30, Delivered: 5, DeadLetter: 4,
		Dropped: map[string]uint64{"relabel": 3, "too_old": 2, "full": 1}, Time: 5},
		"\x01\x05" + "\x03lts\x00" + "\x03\x09" + "\x02\x0f\x1e" + "\x05\x04" + "\x00" + "\x00" + "\x03\x04full\x01\x07relabel\x03\x07too_old\x02" + "\x0a"},
	{"cursor of a tenant", &fsm.CursorMove{Destination: "lts", From: 3, To: 9, Lane: fsm.TenantLane("t"),
		Deferred: map[fsm.Lane]fsm.Backlog{fsm.TenantLane("u"): {1, 2, 3}}, Time: 5},
		"\x01\x05" + "\x03lts\x01t" + "\x03\x09" + "\x00\x00\x00" + "\x00\x00" + "\x01" + "\x01\x01u\x01\x02\x03" + "\x00" + "\x0a"},
	{"dead letter op", &fsm.DeadLetterOp{Op: fsm.OpRefused, ID: "id", Status: 400, Answer: "no", Bytes: 7, Time: 5},
		"\x01\x07" + "\x07refused" + "\x02id" + "\x90\x03\x02no" + "\x0e" + "\x0a"},
	{"counters", &fsm.Counters{Origin: "node/7", Seq: 2, Groups: []fsm.GroupCounters{{
		Group: fsm.GroupID{Name: "prod"}, Received: map[string]uint64{"a": 6}, Deduplicated: 1, Duplicate: 2,
		Rejected:    map[string]uint64{"empty_name": 3},
		Standby:     map[string]fsm.StandbyCounters{"b": {Requests: 6, Buffered: 1, BufferedBytes: 10, Discarded: 2, Backfilled: 3}},
		Switchovers: []fsm.SwitchoverCounters{{Epoch: 4, Backfilled: 1, Deduplicated: 2, LargestGap: 3}}}}, Time: 5},
		"\x01\x08" + "\x06node/7" + "\x02" + "\x01" + "\x00\x04prod" + "\x01\x01a\x06" + "\x01\x02" + "\x01\x0aempty_name\x03" +
			"\x01\x01b\x06\x02\x03\x02\x14" + "\x01\x04\x01\x02\x06" + "\x0a"},
	{"cluster", &fsm.ClusterOp{FeatureLevel: 1, Time: 5}, "\x01\x09" + "\x01" + "\x0a"},
	{"settled", &fsm.Settled{Group: fsm.GroupID{Tenant: "t", Name: "prod"}, Epoch: 4, Before: 300},
		"\x01\x1f" + "\x01t\x04prod" + "\x04\xac\x02"},
}

func TestGoldenEntries(t *testing.T) {
	for _, g := range golden {
		t.Run(g.name, func(t *testing.T) {
			want := []byte(g.entry)
			entry, err := fsm.Encode(g.command)
			expect.NoError(t, err)
			if !bytes.Equal(entry, want) {
				t.Fatalf("got\n%x %q\nwant\n%x %q", entry, entry, want, want)
			}
			_, command, err := fsm.Decode(want)
			expect.NoError(t, err)
			if !reflect.DeepEqual(command, g.command) {
				t.Fatalf("got %+v, want %+v", command, g.command)
			}
			for n := range bytes.TrimSuffix(want, []byte("body")) {
				if _, _, err := fsm.Decode(want[:n]); err == nil {
					t.Fatalf("%d of %d bytes were decoded", n, len(want))
				}
			}
		})
	}
}

// What an entry must fulfil is checked in encodeOrDecode, in both directions. Here are the faults that only an entry can have. FuzzDecode
// demands that Decode takes nothing that Encode refuses.
func TestDecodeRefuses(t *testing.T) {
	entry := func(kind fsm.Kind, fields ...string) []byte {
		return append([]byte{fsm.Version, byte(kind)}, strings.Join(fields, "")...)
	}
	const (
		pause   = "\x05pause\x01x\x00\x02" // name, no URL, time
		nine    = "\x00\x00\x00\x00\x00\x00\x00\x00\x00"
		endless = "\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff"
	)
	if _, err := fsm.DecodeBatch(entry(fsm.KindSwitchover)); !errors.Is(err, fsm.ErrKind) {
		t.Errorf("a switchover as a batch: %v", err)
	}
	if _, _, err := fsm.Decode(entry(fsm.KindDestination, pause)); err != nil {
		t.Fatalf("the undamaged one: %v", err)
	}
	tests := []struct {
		name  string
		entry []byte
		want  error
	}{
		{"nothing", nil, fsm.ErrEntry},
		{"one byte", []byte{fsm.Version}, fsm.ErrEntry},
		{"version 0", []byte{0, byte(fsm.KindBatch)}, fsm.ErrVersion},
		{"version 2", []byte{2, byte(fsm.KindBatch)}, fsm.ErrVersion},
		{"kind 0", []byte{fsm.Version, 0}, fsm.ErrKind},
		{"kind 99", []byte{fsm.Version, 99}, fsm.ErrKind},
		{"name beyond the end", entry(fsm.KindBatch, "\x05abc"), fsm.ErrEntry},
		{"name of a huge length", entry(fsm.KindBatch, endless[:9], "\x01"), fsm.ErrEntry},
		{"endless number", entry(fsm.KindBatch, "\x00\x00\x00", endless), fsm.ErrEntry},
		{"part beyond 32 bits", entry(fsm.KindBatch, "\x00\x00\x00\x01", "0123456789abcdef", "\x80\x80\x80\x80\x10\x01"), fsm.ErrEntry},
		{"one field more", entry(fsm.KindDestination, pause, "\x02"), fsm.ErrEntry},
		{"no flag", entry(fsm.KindCursor, "\x01x\x00", nine[:7], "\x02\x00\x00\x02"), fsm.ErrEntry},
		{"a reason twice", entry(fsm.KindCursor, "\x01x\x00", nine, "\x02\x01a\x01\x01a\x01\x02"), fsm.ErrEntry},
		{"more items than bytes", entry(fsm.KindCursor, "\x01x\x00", nine, "\x7f\x02"), fsm.ErrEntry},
	}
	for _, test := range tests {
		if _, _, err := fsm.Decode(test.entry); !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, want %v", test.name, err, test.want)
		}
	}
}

func TestEncodeRefuses(t *testing.T) {
	long := strings.Repeat("x", fsm.URLBytesMax+1)
	with := func(change func(*fsm.Batch)) *fsm.Batch {
		b := goldenBatch()
		change(b)
		return b
	}
	tests := map[string]any{
		"part 0":                with(func(b *fsm.Batch) { b.Part = 0 }),
		"part 4 of 3":           with(func(b *fsm.Batch) { b.Part = 4 }),
		"too many parts":        with(func(b *fsm.Batch) { b.Parts = fsm.PartsMax + 1 }),
		"no protocol":           with(func(b *fsm.Batch) { b.Protocol = 0 }),
		"invalid UTF-8":         with(func(b *fsm.Batch) { b.Source = "\xff" }),
		"long tenant":           with(func(b *fsm.Batch) { b.Group.Tenant = long[:fsm.NameBytesMax+1] }),
		"long answer":           &fsm.DeadLetterOp{Op: fsm.OpRefused, ID: "x", Answer: long[:fsm.AnswerBytesMax+1]},
		"no HTTP status":        &fsm.DeadLetterOp{Op: fsm.OpRefused, ID: "x", Status: fsm.StatusMax + 1},
		"no ID":                 &fsm.DeadLetterOp{Op: fsm.OpRetry},
		"UTF-8 in a key":        &fsm.Counters{Origin: "x", Groups: []fsm.GroupCounters{{Received: map[string]uint64{"\xff": 1}}}},
		"unknown op":            &fsm.SourceOp{Op: "crown", Source: "x"},
		"no source":             &fsm.SourceOp{Op: fsm.OpPin},
		"no destination":        &fsm.DestinationOp{Op: fsm.OpPause},
		"long URL":              &fsm.DestinationOp{Op: fsm.OpRegister, Name: "x", URL: long},
		"no reason":             &fsm.CursorMove{Destination: "x", Dropped: map[string]uint64{"": 1}},
		"empty origin":          &fsm.Counters{},
		"switchover without to": &fsm.Switchover{Reason: "x"},
	}
	for name, command := range tests {
		if entry, err := fsm.Encode(command); !errors.Is(err, fsm.ErrInvalid) {
			t.Errorf("%s: got %q, %v", name, entry, err)
		}
	}
	if _, err := fsm.Encode(fsm.Switchover{}); !errors.Is(err, fsm.ErrKind) {
		t.Fatalf("a command that is no pointer: %v", err)
	}
}

func TestAppendPanicsOnInvalidBatch(t *testing.T) {
	defer func() {
		if r, ok := recover().(string); !ok || !strings.HasPrefix(r, "BUG: ") {
			t.Fatalf("recovered %v", r)
		}
	}()
	b := goldenBatch()
	b.Source = "\xff"
	b.Append(nil)
}

func TestLargestHeader(t *testing.T) {
	name := strings.Repeat("x", fsm.NameBytesMax)
	b := fsm.Batch{
		Group: fsm.GroupID{name, name}, Source: name, Epoch: 1<<64 - 1, Part: fsm.PartsMax, Parts: fsm.PartsMax, Protocol: 255,
		Counts: wire.Counts{Series: 1<<32 - 1, Floats: 1<<32 - 1, Histograms: 1<<32 - 1, Exemplars: 1<<32 - 1, Metadata: 1<<32 - 1, Texts: 1<<64 - 1, MinTime: -1 << 63, MaxTime: -1 << 63},
		Time:   -1 << 63, Flags: 255, Body: []byte("body"),
	}
	entry := b.Append(nil)
	if n := len(entry) - len(b.Body); n > fsm.BatchOverheadMax {
		t.Fatalf("the largest header has %d bytes, at most %d are left free", n, fsm.BatchOverheadMax)
	}
	usual := fsm.Batch{Part: 1, Parts: 1, Protocol: 1, Body: []byte(name)} // one allocation; two under the race detector
	if n := testing.AllocsPerRun(10, func() { b.Append(nil) }); n > testing.AllocsPerRun(10, func() { usual.Append(nil) }) {
		t.Fatalf("the largest header is not expected: %v allocations", n)
	}
	got, err := fsm.DecodeBatch(entry)
	if err != nil || !reflect.DeepEqual(got, b) {
		t.Fatalf("got %+v, %v", got, err)
	}
	if &got.Body[0] != &entry[len(entry)-len(b.Body)] {
		t.Fatal("the body was copied")
	}
}

func FuzzDecode(f *testing.F) {
	for _, g := range golden {
		f.Add([]byte(g.entry))
	}
	f.Fuzz(func(t *testing.T, entry []byte) {
		_, command, err := fsm.Decode(entry)
		if err != nil {
			return
		}
		again, err := fsm.Encode(command) // FSM-7
		if err != nil {
			t.Fatalf("decoded %+v, which cannot be encoded: %v", command, err)
		}
		if _, same, err := fsm.Decode(again); err != nil || !reflect.DeepEqual(same, command) {
			t.Fatalf("decoded\n%+v, and again\n%+v, %v", command, same, err)
		}
	})
}
