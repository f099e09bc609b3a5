package egress_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

var routingSeeds = flag.Uint64("routing-seeds", 20, "number of seeds for TestRandomFilesNeitherLeakNorLose")

// operator makes random changes, and remembers what they allow.
type operator struct {
	*router
	draw     *rand.Rand
	padding  string
	files    []routes      // all that a leader has had
	fileAt   map[int64]int // by the time of a sample
	replays  map[int]int64 // when each account's last replay began
	lastName int
	totals   map[string]int
}

func (o *operator) last() routes { return o.files[len(o.files)-1] }

func (o *operator) newName() string {
	o.lastName++
	return fmt.Sprint("new", o.lastName)
}

func (o *operator) editRules(file routes) {
	for i := range file {
		if !file[i].isRemoved && o.draw.IntN(2) == 0 {
			file[i].teams = o.draw.UintN(allTeams + 1)
		}
	}
}

// shuffleNames does nothing if a name would then mean that a storage has moved.
func (o *operator) shuffleNames(next routes) {
	var present []int
	for i := range next {
		if !next[i].isRemoved {
			present = append(present, i)
		}
	}
	renamed := slices.Clone(next)
	for from, to := range o.draw.Perm(len(present)) {
		renamed[present[to]].name = next[present[from]].name
	}
	for a, before := range o.last() {
		for b, after := range renamed {
			if a != b && before.name == after.name && before.teams == after.teams && before.teams != renamed[a].teams {
				return
			}
		}
	}
	copy(next, renamed)
}

// drawFile returns the next file. isReversible is false if going back to the last one would be another kind of change.
func (o *operator) drawFile() (next routes, isReversible bool) {
	next = slices.Clone(o.last())
	account := o.draw.IntN(len(next))
	r := &next[account]
	switch kind := o.draw.IntN(9); {
	case r.isRemoved:
		r.isRemoved, r.name = false, o.newName()
		return next, false
	case kind == 0: // a rollback
		for i, earlier := range o.files[o.draw.IntN(len(o.files))] {
			if !next[i].isRemoved {
				next[i].teams = earlier.teams
			}
		}
	case kind == 1, kind == 2:
		if o.draw.IntN(2) == 0 {
			o.editRules(next)
		}
		if kind == 1 {
			r.host++
		} else {
			r.token++
		}
		if kind == 1 || r.teams != o.last()[account].teams {
			r.place++
		}
		return next, false
	case kind == 3:
		o.editRules(next)
		next = append(next, route{name: o.newName(), teams: o.draw.UintN(allTeams + 1)})
	case kind == 4:
		if heir := &next[o.draw.IntN(len(next))]; !heir.isRemoved {
			heir.name = r.name
		}
		r.isRemoved = true
		return next, false
	case kind > 5:
		o.editRules(next)
	}
	if o.draw.IntN(2) == 0 {
		o.shuffleNames(next)
		return next, slices.EqualFunc(next, o.last(), func(a, b route) bool { return a.teams == b.teams })
	}
	return next, len(next) == len(o.last())
}

func (o *operator) sendUnderLastFile() { o.fileAt[o.send()] = len(o.files) - 1 }

func (o *operator) change(t *testing.T) {
	last := o.last()
	next, isReversible := o.drawFile()
	switch way := o.draw.IntN(6); {
	case way == 0: // a leader fails in the middle of the change
		o.elect(next.destinations(o.padding), o.draw.Int64N(4))
		if isReversible && o.draw.IntN(2) == 0 {
			o.files, next = append(o.files, next), last
		}
		o.elect(next.destinations(o.padding), manyRecords)
	case way == 1 && isReversible: // a follower with another file leads for a moment
		o.files = append(o.files, next)
		o.elect(next.destinations(o.padding), manyRecords)
		o.sendUnderLastFile()
		time.Sleep(3 * time.Second)
		next = last
		o.elect(next.destinations(o.padding), manyRecords)
	case way <= 2:
		o.elect(next.destinations(o.padding), manyRecords)
	default:
		if err := o.reload(next.destinations(o.padding)); err != nil {
			expect.Error(t, err, nil, "series that have moved")
			o.totals["refused reloads"]++
			return
		}
	}
	o.files = append(o.files, next)
	o.sendUnderLastFile()
}

// command may replay a destination's samples, or skip its moved series. Either fails if there are none.
func (o *operator) command(t *testing.T) {
	account := o.draw.IntN(len(o.last()))
	switch r, kind := o.last()[account], o.draw.IntN(12); {
	case r.isRemoved:
	case kind == 0 && o.e.SkipMoved(t.Context(), r.name) == nil:
		o.totals["skips"]++
	case kind == 1:
		if replay, err := o.e.PlanReplay(t.Context(), r.name, time.Time{}); err == nil && o.e.StartReplay(t.Context(), replay) == nil {
			o.replays[account] = time.Now().UnixMilli()
			o.totals["replays"]++
		}
	}
}

// judge returns what has become of a sample at an account. That begins with "BUG" if
//   - the account has it, although its rules did not keep it when it was accepted, and no replay has asked for it; or
//   - the account lacks it, although no file has dropped it and given it to nobody, and no gap says so.
func (o *operator) judge(s routedSample) string {
	since := o.files[o.fileAt[s.at]:]
	keeps := func(file routes, account int) bool { return account < len(file) && file[account].keeps(s.team) }
	isKept := keeps(since[0], s.account)
	for _, place := range o.places[s] {
		isMeant := func(file routes) bool { return keeps(file, s.account) && file[s.account].place == place }
		if !slices.ContainsFunc(since, isMeant) || !isKept && o.replays[s.account] < s.at {
			return fmt.Sprint("BUG: a leak to place ", place)
		}
	}
	isDropped := func(file routes) bool {
		for other := range file {
			if keeps(file, other) && (other == s.account || !keeps(since[0], other)) {
				return false
			}
		}
		return true
	}
	switch {
	case len(o.places[s]) > 0 && !keeps(o.last(), s.account):
		return "stored, though dropped in the end"
	case len(o.places[s]) > 0:
		return "stored"
	case !isKept:
		return "not meant"
	case slices.ContainsFunc(since, isDropped):
		return "dropped by the operator"
	case slices.ContainsFunc(o.gapsOfMoves(), func(g fsm.GapRecord) bool { return g.From <= s.at && s.at <= g.To }):
		return "in a gap"
	}
	return "BUG: a loss"
}

func TestRandomFilesNeitherLeakNorLose(t *testing.T) {
	totals := map[string]int{}
	for seed := range *routingSeeds {
		o := &operator{draw: rand.New(rand.NewPCG(seed, 1)), fileAt: map[int64]int{}, replays: map[int]int64{}, totals: totals}
		if seed%10 == 9 { // a change does not fit into one command
			if testing.Short() {
				break
			}
			o.padding = strings.Repeat("x", 70<<10)
		}
		run(t, fmt.Sprint(seed), o.run)
	}
	t.Log(totals)
}

func (o *operator) run(t *testing.T) {
	o.files = []routes{{{name: "first", teams: allTeams}, {name: "second", teams: o.draw.UintN(allTeams + 1)}}}
	o.router = newRouter(t, o.last().destinations(o.padding))
	if o.draw.IntN(2) == 0 {
		o.operate(&fsm.Retention{Duration: week.Milliseconds(), MaxBytes: 1 << 30, Time: time.Now().UnixMilli()})
	}
	for range 10 {
		time.Sleep(7 * time.Second)
		o.up.Store(o.draw.Uint64() & o.draw.Uint64())
		o.sendUnderLastFile()
		time.Sleep(7 * time.Second)
		o.command(t)
		o.change(t)
	}
	all := slices.Clone(o.last())
	for i := range all {
		if all[i].isRemoved {
			all[i].isRemoved, all[i].name = false, o.newName()
		}
	}
	expect.NoError(t, o.reload(all.destinations(o.padding)))
	o.recover(t)
	expect.Equal(t, "destinations", len(o.state.Destinations()), len(all))
	for at, n := range o.fileAt {
		for account := range all {
			for team := range routedTeams {
				result := o.judge(routedSample{account, team, at})
				if o.totals[result]++; strings.HasPrefix(result, "BUG") {
					t.Errorf("%s: account %d, team %d, file %d of %v", result, account, team, n, o.files)
				}
			}
		}
	}
}
