package egress

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
)

const (
	// transitMax is the age up to which a backlog is only what a healthy destination has in transit.
	transitMax = 5 * time.Second
	// afterAll is the index of a change that is not committed.
	afterAll = math.MaxUint64
)

// checkReload refuses new settings that would drop or strand waiting samples, or that the state has no room for.
func (e *Egress) checkReload(next map[string]*target) error {
	if e.options.LacksBacklog {
		return nil
	}
	u := e.readRegistry().compare(next, nil)
	if err := cmp.Or(checkImportPaths(e.currentTargets(), next), checkCount(u), e.checkHistory(u)); err != nil {
		return err
	}
	for _, lost := range u.findLostMoves(e.options.State.Changes(), next) {
		if err := e.checkLostMove(context.Background(), lost); err != nil {
			return err
		}
	}
	return e.checkNewNames(u)
}

// checkImportPaths refuses a URL at which the backlog would be gone before anybody could read a warning.
func checkImportPaths(running, next map[string]*target) error {
	for name, to := range next {
		if t := running[name]; t != nil && to.HasImportPath() && !t.HasImportPath() {
			return fmt.Errorf("the new url of %s is not a remote-write path: VictoriaMetrics would confirm its samples "+
				"without storing them; use /api/v1/write, or restart the node if a gateway accepts remote write there", humanize.Name(name))
		}
	}
	return nil
}

// checkCount refuses destinations that the state has no room for, because their samples would not be kept.
func checkCount(u *update) error {
	total := u.count
	for _, to := range u.Destinations {
		if u.before[to.Name] == nil {
			total++
		}
	}
	if total > fsm.DestinationsMax {
		return fmt.Errorf("remote_write: %w: expected at most %d destinations, got %d; a removed destination counts until "+
			"`highlander destination forget`", fsm.ErrLimit, fsm.DestinationsMax, total)
	}
	return nil
}

// checkHistory refuses changes for which the state would forget an earlier one that a backlog still needs.
func (e *Egress) checkHistory(u *update) error {
	if !e.options.State.HasRoomFor(u.changes()) {
		return fmt.Errorf("remote_write: %w: %d changes of destinations since the oldest waiting sample: "+
			"deliver or skip the oldest backlog, or forget a removed destination", fsm.ErrLimit, fsm.ChangesMax)
	}
	return nil
}

func (e *Egress) checkLostMove(ctx context.Context, lost movedBacklog) (refusal error) {
	err := e.visitMoved(ctx, lost, func(first *backlog.Batch, takers []string) bool {
		if age := e.options.Now().Sub(time.UnixMilli(first.Time)); age > transitMax {
			refusal = fmt.Errorf("%[1]s has a backlog of %[2]s with series that have moved to %[3]s, and another tenant, user or "+
				"URL must not get them: keep these settings until it has delivered that backlog, or let it keep the series again. "+
				"To drop them, reload with only the new rules, and run `highlander destination skip --moved %[4]s`",
				humanize.Name(lost.name), humanize.Duration(age), humanize.Names(takers), humanize.Arguments(lost.name))
		}
		return false
	})
	return cmp.Or(refusal, err)
}

// checkNewNames refuses a new name that misses being a rename only by its rules. Its newer samples would make the storage
// refuse the backlog of the former name.
func (e *Egress) checkNewNames(u *update) error {
	for _, name := range u.Unconfigured {
		old, _ := e.options.State.Destination(name)
		heir := slices.IndexFunc(u.Destinations, func(to fsm.Configured) bool {
			return u.before[to.Name] == nil && to.URL == old.URL && to.Login == old.Entry.Login
		})
		if heir < 0 {
			continue
		}
		if age, _ := e.ageOfBacklog(&old); age > transitMax {
			return fmt.Errorf("%[1]s has a backlog of %[3]s that %[2]s would not get, because their write_relabel_configs differ: "+
				"rename it in one reload, and change the rules in another",
				humanize.Name(name), humanize.Name(u.Destinations[heir].Name), humanize.Duration(age))
		}
	}
	return nil
}
