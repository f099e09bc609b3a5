package fsm_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

// walker makes random commands, about half of which fit the state.
type walker struct {
	*rand.Rand
	f     *fsm.FSM
	index uint64
	clock int64
	seq   uint64
	level uint64 // the highest feature level that the walk agrees on
}

func newWalker(seed uint64, f *fsm.FSM) *walker {
	levels := [...]uint64{fsm.Level2, 1, fsm.Level10}
	return &walker{Rand: rand.New(rand.NewPCG(seed, 1)), f: f, clock: 1_700_000_000_000, level: levels[seed%3]}
}

func pick[T any](w *walker, list ...T) T { return list[w.IntN(len(list))] }

func (w *walker) maybe(percent int) bool { return w.IntN(100) < percent }

func (w *walker) group() fsm.GroupID {
	return fsm.GroupID{Tenant: pick(w, "", "t"), Name: pick(w, "g1", "g2")}
}

func (w *walker) source() string { return pick(w, "a", "b", "c", "") }

func (w *walker) count(n uint64) uint64 { return w.Uint64N(n + 1) }

func (w *walker) command() any {
	w.index++
	w.clock += int64(w.IntN(3000)) - 200
	if w.level >= fsm.Level2 && w.maybe(20) {
		return w.commandOfReplays()
	}
	if w.level >= fsm.Level10 && w.maybe(12) {
		return w.commandOfLevel10()
	}
	switch n := w.IntN(100); {
	case n < 45:
		return w.batch()
	case n < 60:
		return w.cursor()
	case n < 66:
		return w.switchover()
	case n < 68:
		return w.switchoverEnd()
	case n < 75:
		return &fsm.SourceOp{Op: pick(w, fsm.OpPin, fsm.OpUnpin, fsm.OpPromote, fsm.OpWeight, fsm.OpForget),
			Group: w.group(), Source: pick(w, "a", "b", "c"), Weight: w.count(9), Time: w.clock}
	case n < 80:
		return &fsm.DestinationOp{Op: pick(w, fsm.OpRegister, fsm.OpRegister, fsm.OpPause, fsm.OpResume, fsm.OpForget),
			Name: pick(w, "lts", "two"), URL: pick(w, "u", "v"), Time: w.clock}
	case n < 86:
		return w.deadLetter()
	case n < 92:
		return w.deadLetterOp()
	case n < 99:
		return w.counters()
	}
	return &fsm.ClusterOp{FeatureLevel: w.count(1), Time: w.clock}
}

func (w *walker) commandOfLevel10() any {
	switch {
	case w.f.FeatureLevel() < fsm.Level10 && w.maybe(30):
		return &fsm.ClusterOp{FeatureLevel: fsm.Level10, Time: w.clock}
	case w.maybe(30):
		return &fsm.SiteOp{Group: w.group(), IsSite: w.maybe(70), Time: w.clock}
	}
	names := pick(w, [2]string{"lts", "two"}, [2]string{"two", "lts"})
	entry := func() fsm.Entry {
		return fsm.Entry{Tenant: pick(w, "t", "u"), Account: pick(w, "a", "b"), Rules: pick(w, "", "r", "s"), IsFlag: w.maybe(10)}
	}
	c := &fsm.Configure{GiveUp: pick(w, "", "", names[0]), Time: w.clock}
	if w.maybe(80) {
		c.Destinations = []fsm.Configured{{Name: names[0], FormerName: pick(w, "", "", names[1]), URL: pick(w, "u", "v"), Entry: entry()}}
	}
	if w.maybe(20) {
		c.Unconfigured = names[1:]
	}
	if w.maybe(20) {
		c.Past = []fsm.Change{{Index: w.count(w.index + 9), Destination: names[0], Before: entry(), After: entry()}}
	}
	return c
}

func (w *walker) batch() *fsm.Batch {
	b := &fsm.Batch{
		Group: w.group(), Source: w.source(), RequestID: fsm.RequestID{1: byte(w.IntN(60))}, Part: 1, Parts: 1, Protocol: wire.V1,
		Counts: wire.Counts{Floats: uint32(w.IntN(20)), MaxTime: w.clock + int64(w.IntN(200_000)) - 100_000}, Time: w.clock,
		Body: make([]byte, w.IntN(50)),
	}
	if w.maybe(30) {
		b.Parts = uint32(pick(w, 2, 3, 70))
		b.Part = 1 + uint32(w.IntN(int(b.Parts)))
	}
	if w.maybe(10) {
		b.RequestID = fsm.RequestID{}
	}
	if w.maybe(20) {
		b.Flags = fsm.FlagWithoutSource
	} else if source, epoch, ok := w.f.Current(b.Group); ok && w.maybe(80) {
		b.Source, b.Epoch = source, epoch
	}
	return b
}

func (w *walker) switchover() *fsm.Switchover {
	e := &fsm.Switchover{Group: w.group(), To: pick(w, "a", "b", "c"), Time: w.clock,
		Reason: pick(w, fsm.ReasonFirst, fsm.ReasonPin, fsm.ReasonPromote, fsm.ReasonWeight, fsm.ReasonSilence, fsm.ReasonLag)}
	if g, ok := w.f.Group(e.Group); ok && w.maybe(90) {
		e.FromEpoch = g.Epoch
	}
	if w.maybe(70) {
		e.CutoffsFrom = w.f.Floor() + w.count(5) // a leader names nothing below it
	}
	return e
}

func (w *walker) switchoverEnd() *fsm.SwitchoverEnd {
	e := &fsm.SwitchoverEnd{Group: w.group(), Epoch: w.count(5), Time: w.clock}
	if g, ok := w.f.Group(e.Group); ok && g.OpenSwitchover != nil && w.maybe(90) {
		e.Epoch = g.OpenSwitchover.Epoch
	}
	return e
}

// minus returns a without b. No number falls below zero.
func minus(a, b fsm.Backlog) fsm.Backlog {
	return fsm.Backlog{a.Entries - min(a.Entries, b.Entries), a.Samples - min(a.Samples, b.Samples), a.Bytes - min(a.Bytes, b.Bytes)}
}

// cursor returns a command that takes a random share of the backlog. The FSM cannot tell that the share is not the passed batches.
func (w *walker) cursor() *fsm.CursorMove {
	c := &fsm.CursorMove{Destination: pick(w, "lts", "two"), Time: w.clock}
	d, ok := w.f.Destination(c.Destination)
	if !ok {
		return c
	}
	at, limit := d.Cursor, w.index
	backlog := minus(d.WithoutReplay().Backlog, d.Tenants[fsm.TenantLane("t")].Backlog)
	for _, l := range w.f.DeadLettersToRetry(d.Name) {
		backlog = minus(backlog, fsm.Backlog{1, l.Samples, uint64(len(l.Body))})
	}
	if t, apart := d.Tenants[fsm.TenantLane("t")]; apart && w.maybe(50) {
		c.Lane = fsm.TenantLane("t")
		at, limit, backlog = t.Cursor, d.Cursor, t.Backlog
	}
	if replay, running := d.ReplayCursor(); running && w.maybe(50) {
		c.Lane = fsm.ReplayLane
		at, limit, backlog = replay.Cursor, d.Replay.To, replay.Backlog
	}
	c.From, c.To = at, at+1+w.count(limit-min(limit, at+1))
	share := func() fsm.Backlog {
		b := fsm.Backlog{w.count(backlog.Entries), w.count(backlog.Samples), w.count(backlog.Bytes)}
		if !c.Lane.IsCommon() && w.maybe(30) {
			b, c.To = backlog, limit
		}
		backlog = minus(backlog, b)
		return b
	}
	b := share()
	c.Entries, c.Samples, c.Bytes = b.Entries, b.Samples, b.Bytes
	if c.Lane.IsCommon() && w.maybe(30) {
		c.Deferred = map[fsm.Lane]fsm.Backlog{fsm.TenantLane("t"): share()}
	}
	left := c.Samples
	take := func() uint64 {
		n := w.count(left)
		left -= n
		return n
	}
	c.DeadLetter = take()
	c.Dropped = map[string]uint64{"too_old": take(), "full": take(), fsm.DroppedAgeLimit: take()}
	c.Delivered = left
	if w.maybe(10) {
		c.Samples++
	}
	return c
}

func (w *walker) deadLetterOp() *fsm.DeadLetterOp {
	if w.maybe(5) {
		return &fsm.DeadLetterOp{Op: fsm.OpPurge, Time: w.clock}
	}
	return &fsm.DeadLetterOp{
		Op: pick(w, fsm.OpRetry, fsm.OpRetry, fsm.OpDelivered, fsm.OpRefused, fsm.OpPurge, fsm.OpTrim, fsm.OpDiscard),
		ID: w.letterID(), Bytes: int64(w.count(200)), Status: 400, Answer: "no", Time: w.clock,
	}
}

func (w *walker) letterID() string { return "l" + string(rune('0'+w.IntN(5))) }

func (w *walker) deadLetter() *fsm.DeadLetter {
	return &fsm.DeadLetter{
		ID: w.letterID(), Destination: pick(w, "lts", "two"), Group: w.group(), Source: w.source(),
		Index: w.index - min(w.index, w.count(pick[uint64](w, 10, 60))), Protocol: wire.V2, Samples: w.count(20), Status: 400, Answer: "no", Time: w.clock,
		Body: make([]byte, w.IntN(50)),
	}
}

func (w *walker) counters() *fsm.Counters {
	w.seq += uint64(w.IntN(2))
	b := &fsm.Counters{Origin: pick(w, "n1", "n2"), Seq: w.seq, Time: w.clock}
	for _, id := range []fsm.GroupID{{Name: "g1"}, {Tenant: "t", Name: "g2"}} {
		g := fsm.GroupCounters{Group: id, Deduplicated: w.count(3), Duplicate: w.count(3), Rejected: map[string]uint64{"x": w.count(3)}}
		g.Received = map[string]uint64{w.source(): g.Deduplicated + g.Duplicate + g.Rejected["x"]}
		s := fsm.StandbyCounters{Buffered: int64(w.count(6)) - 3, Discarded: 3 + w.count(3), Backfilled: w.count(3),
			BufferedBytes: int64(w.count(60)) - 30}
		s.Requests = uint64(s.Buffered + int64(s.Discarded+s.Backfilled))
		g.Standby = map[string]fsm.StandbyCounters{w.source(): s}
		g.Switchovers = []fsm.SwitchoverCounters{{Epoch: w.count(5), Deduplicated: 1, LargestGap: int64(w.count(9))}}
		if w.maybe(5) {
			g.Deduplicated++
		}
		b.Groups = append(b.Groups, g)
	}
	return b
}

// historyChecker checks FSM-4 to FSM-6 after each entry. It remembers earlier cursors, floors and verdicts.
type historyChecker struct {
	cursors      map[string]uint64 // by destination and tenant
	floor        uint64
	refused      map[uint64]bool
	retainedFrom uint64
}

// followRenames gives the cursors of a renamed destination to its new name.
func (x *historyChecker) followRenames(c *fsm.Configure) {
	for _, d := range c.Destinations {
		for _, tenant := range []string{"/", "/t"} {
			if cursor, exists := x.cursors[d.FormerName+tenant]; exists {
				x.cursors[d.Name+tenant] = cursor
			}
		}
	}
}

func (x *historyChecker) check(t *testing.T, f *fsm.FSM, index uint64, response any) {
	t.Helper()
	if v, ok := response.(fsm.Verdict); ok && v != fsm.Accepted {
		x.refused[index] = true
	}
	if floor := f.Floor(); floor >= x.floor {
		x.floor = floor
	} else {
		t.Fatalf("FSM-6: floor went from %d to %d", x.floor, floor)
	}
	x.checkRetained(t, f)
	before := x.cursors
	x.cursors = map[string]uint64{}
	for _, d := range f.Destinations() {
		for _, tenant := range []string{"", "t"} {
			place := d.Name + "/" + tenant
			if x.cursors[place] = d.CursorOf(fsm.TenantLane(tenant)); x.cursors[place] < before[place] {
				t.Fatalf("FSM-4: cursor %s went from %d to %d", place, before[place], x.cursors[place])
			}
		}
	}
	if len(x.cursors) == 0 {
		return
	}
	for i := x.floor; i <= index; i++ {
		if got := f.NotAccepted(i); got != x.refused[i] {
			t.Fatalf("FSM-5: entry %d was refused: %v, remembered: %v", i, x.refused[i], got)
		}
	}
}

// FSM-1 to FSM-6: the counters balance after every command, and a state that goes through a snapshot after every one of them is the same as
// one that never does, answers included.
func TestRandomCommands(t *testing.T) {
	walks, steps := 36, 400
	if testing.Short() {
		walks = 12
	}
	accepted, applied, replayed, configured := 0, 0, 0, 0
	for seed := range walks {
		straight, restarted := fsm.New(fsm.Options{}), fsm.New(fsm.Options{})
		w := newWalker(uint64(seed), straight)
		seen := historyChecker{refused: map[uint64]bool{}}
		for range steps {
			command := w.command()
			entry, err := fsm.Encode(command)
			if err != nil {
				t.Fatalf("seed %d, entry %d: %v", seed, w.index, err)
			}
			log := func(entry []byte) *raft.Log { return &raft.Log{Index: w.index, Type: raft.LogCommand, Data: entry} }
			got, want := restarted.Apply(log(bytes.Clone(entry))), straight.Apply(log(entry))
			if fmt.Sprint(got) != fmt.Sprint(want) {
				t.Fatalf("FSM-1: seed %d, entry %d %+v: %v, and after snapshots %v", seed, w.index, command, want, got)
			}
			clear(entry) // Raft owns the memory of the entries, so the state must not refer to it
			switch {
			case want == fsm.Accepted:
				accepted++
			case want == nil:
				applied++
				if move, ok := command.(*fsm.CursorMove); ok && move.Lane == fsm.ReplayLane {
					replayed++
				}
			}
			checkState(t, straight)
			if c, ok := command.(*fsm.Configure); ok && want == nil {
				configured++
				seen.followRenames(c)
			}
			seen.check(t, straight, w.index, want)
			before := snapshotBytes(t, straight)
			restarted = restored(t, snapshotBytes(t, restarted))
			if string(snapshotBytes(t, restarted)) != string(before) || hashOf(restarted) != hashOf(straight) {
				t.Fatalf("FSM-1: seed %d, entry %d %+v: another state after snapshots", seed, w.index, command)
			}
			if restarted.Floor() != straight.Floor() {
				t.Fatalf("FSM-1: seed %d, entry %d: floor %d, after snapshots %d", seed, w.index, straight.Floor(), restarted.Floor())
			}
		}
	}
	if configured < walks {
		t.Fatalf("the destinations were recorded only %d times", configured)
	}
	if replayed < walks/2 {
		t.Fatalf("the cursors of replays moved only %d times", replayed)
	}
	if all := walks * steps; accepted < all/10 || applied < all/10 {
		t.Fatalf("of %d commands %d batches were accepted and %d others applied: the walk is too wild", all, accepted, applied)
	}
}
