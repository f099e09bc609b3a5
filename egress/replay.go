package egress

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/prometheus/common/model"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/fsm"
)

const (
	// checkpointsMax limits the alternative starting points of a plan, which are used if its first entries expire
	// before the replay starts.
	checkpointsMax = 1024
	// startAttempts bounds how often a start is proposed while the first retained entry moves on.
	startAttempts = 5
)

// ErrNothingToReplay is the error of a replay that would send no batch.
var ErrNothingToReplay = errors.New("nothing to replay")

// ErrPastAgeLimit is the error of a replay that would drop held samples, or all of its samples, for their age.
var ErrPastAgeLimit = errors.New("the samples are older than sample_age_limit")

// ReplayPlan is a part of the log that a destination has passed, and that it can get again.
type ReplayPlan struct {
	Backlog        fsm.Backlog
	Oldest, Newest time.Time // timestamps of its samples

	destination string
	replay      fsm.Replay   // only To and Except are set
	checkpoints []checkpoint // ascending; the first one is the start
	holds       []fsm.Hold
	oldestHeld  time.Time // timestamp of its oldest sample within a hold; zero if there is none
}

// checkpoint is an index at which a replay may start, with the batches of the plan up to there.
type checkpoint struct {
	index  uint64
	passed fsm.Backlog
}

// PlanReplay plans a replay, which sends batches again that a destination's cursor has passed and that the log still
// retains. It reads only their headers. The plan starts with the first batch that has a sample at or after since. If
// since is zero, it includes all retained batches. It leaves out the batches that another lane still has to deliver.
func (e *Egress) PlanReplay(ctx context.Context, name string, since time.Time) (*ReplayPlan, error) {
	dest, err := e.findDestination(name)
	if err != nil {
		return nil, err
	}
	state := e.options.State
	from := state.Retained().From
	if _, running := dest.ReplayCursor(); running {
		return nil, fmt.Errorf("replay for %q: %w: another replay is running", name, fsm.ErrInUse)
	} else if len(dest.Overtaken()) > 0 {
		return nil, fmt.Errorf("replay for %q: %w: an overtaken backlog is being delivered", name, fsm.ErrInUse)
	} else if from == 0 {
		return nil, fmt.Errorf("replay: %w", fsm.ErrFeatureLevel)
	}
	oldestWanted := int64(math.MinInt64)
	if !since.IsZero() {
		from, oldestWanted = state.RetainedSince(since), since.UnixMilli()
	}
	plan := &ReplayPlan{
		destination: name, replay: fsm.Replay{To: dest.Cursor, Except: map[fsm.Lane]uint64{}},
		checkpoints: []checkpoint{{index: from - 1}}, holds: dest.Holds,
	}
	for lane, at := range dest.Tenants {
		plan.replay.Except[lane] = at.Cursor
	}
	if from <= dest.Cursor {
		for next, err := range e.log.Read(ctx, backlog.CommonLane(name), from-1, dest.Cursor) {
			if err != nil {
				return nil, err
			}
			if next.IsInBacklogs() && next.IsReplayedBy(&plan.replay, name) {
				plan.addBatch(next, oldestWanted)
			}
		}
	}
	if plan.Backlog.Samples == 0 {
		return nil, ErrNothingToReplay
	}
	if err := plan.checkAge(e.ageLimit(name), e.options.Now()); err != nil {
		return nil, err
	}
	return plan, nil
}

// ageLimit returns the sample_age_limit of a destination, or 0.
func (e *Egress) ageLimit(name string) time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	if t := e.targets[name]; t != nil {
		return time.Duration(t.QueueConfig.SampleAgeLimit)
	}
	return 0
}

// checkAge returns ErrPastAgeLimit if sample_age_limit would drop all samples of the plan, or any held sample. Held
// samples were refused as too old, and the log keeps them only until a replay has passed them. A replay that drops them
// for their age would lose them permanently.
func (p *ReplayPlan) checkAge(limit time.Duration, now time.Time) error {
	decisive, which := p.Newest, "the newest one"
	if !p.oldestHeld.IsZero() {
		decisive, which = p.oldestHeld, "the oldest held one"
	}
	if age := now.Sub(decisive); limit > 0 && age > limit {
		return fmt.Errorf("%w (%s): %s is %s old", ErrPastAgeLimit, model.Duration(limit), which,
			model.Duration(age.Round(time.Second)))
	}
	return nil
}

// addBatch adds a batch to the plan. Until a batch has a sample at or after oldestWanted, it moves the plan's start
// past the batch instead. It also tracks the oldest sample within a hold, which is a range that the log keeps because
// the destination refused it as too old. At intervals it adds a checkpoint, where the replay can start if earlier
// entries expire first.
func (p *ReplayPlan) addBatch(b *backlog.Batch, oldestWanted int64) {
	oldest, newest := b.TimeRange()
	if p.Backlog.Entries == 0 && newest < oldestWanted {
		p.checkpoints[0].index = b.Index
		return
	}
	p.Backlog = p.Backlog.Plus(b.Backlog())
	if at := time.UnixMilli(oldest); p.Oldest.IsZero() || at.Before(p.Oldest) {
		p.Oldest = at
	}
	if at := time.UnixMilli(newest); at.After(p.Newest) {
		p.Newest = at
	}
	isHeld := slices.ContainsFunc(p.holds, func(h fsm.Hold) bool { return h.From < b.Index && b.Index <= h.To })
	if at := time.UnixMilli(oldest); isHeld && (p.oldestHeld.IsZero() || at.Before(p.oldestHeld)) {
		p.oldestHeld = at
	}
	if b.Index-p.checkpoints[len(p.checkpoints)-1].index > (p.replay.To-p.checkpoints[0].index)/checkpointsMax {
		p.checkpoints = append(p.checkpoints, checkpoint{b.Index, p.Backlog})
	}
}

// command returns the log command that starts the replay. retainedFrom is the first index that the log still retains.
// If the plan's first batches have expired since it was made, the replay starts at the first later checkpoint (a
// position recorded during planning), and its totals omit the batches before that.
func (p *ReplayPlan) command(retainedFrom uint64, now time.Time) (*fsm.ReplayOp, error) {
	i := slices.IndexFunc(p.checkpoints, func(c checkpoint) bool { return c.index+1 >= retainedFrom })
	if i < 0 || p.checkpoints[i].passed == p.Backlog {
		return nil, ErrNothingToReplay
	}
	start := p.checkpoints[i]
	return &fsm.ReplayOp{
		Op: fsm.OpStart, Destination: p.destination, From: start.index, To: p.replay.To, Except: p.replay.Except,
		Backlog: fsm.Backlog{
			Entries: p.Backlog.Entries - start.passed.Entries, Samples: p.Backlog.Samples - start.passed.Samples,
			Bytes: p.Backlog.Bytes - start.passed.Bytes,
		},
		Time: now.UnixMilli(),
	}, nil
}

// StartReplay puts the batches of a plan into the destination's backlog again, without those that have left the log
// since it was made. They get a cursor of their own. It works on the leader only. The oldest entries may expire while
// the command is proposed. The FSM then declines it with fsm.ErrCursor, and it is tried again with a later start.
func (e *Egress) StartReplay(ctx context.Context, plan *ReplayPlan) (err error) {
	e.startStop.Lock()
	defer e.startStop.Unlock()
	if e.currentDelivery(backlog.CommonLane(plan.destination)) == nil || e.quiesced {
		return errNotDelivering
	}
	defer notify(e.changed)
	// The delivery of a replay that has just ended must not move the cursor of this one.
	if last := e.currentDelivery(backlog.ReplayLane(plan.destination)); last != nil {
		last.halt(0)
	}
	for range startAttempts {
		var start *fsm.ReplayOp
		if start, err = plan.command(e.options.State.Retained().From, e.options.Now()); err != nil {
			return err
		}
		if err = e.raft.Commit(ctx, start); !errors.Is(err, fsm.ErrCursor) {
			return err
		}
	}
	return err
}

// OldestHeld returns the timestamp of the oldest sample in the first batch that the log holds because the destination
// refused samples as too old. It returns the zero time if that is not known. The log keeps such batches until an
// operator replays them, and the timestamp shows how large an out-of-order window the storage needs for that.
func (e *Egress) OldestHeld(dest *fsm.Destination) time.Time {
	held := dest.Held()
	if held.Samples == 0 {
		return time.Time{}
	}
	last := min(held.To, held.From+ageSearchMax)
	var oldest time.Time
	for _, lane := range []backlog.Lane{backlog.CommonLane(dest.Name), backlog.LateLane(dest.Name)} {
		first, err := e.log.First(context.Background(), lane, held.From, last, true)
		if err != nil || first == nil { // there is none, or the hold has just ended
			continue
		}
		if at := time.UnixMilli(first.Counts.MinTime); oldest.IsZero() || at.Before(oldest) {
			oldest = at
		}
	}
	return oldest
}

// ReplayError returns why a replay, which sends batches to a destination again, is failing. It returns an empty text if
// the replay is not failing, if there is none, or if this node is not the leader.
func (e *Egress) ReplayError(name string) string {
	d := e.currentDelivery(backlog.ReplayLane(name))
	if d == nil {
		return ""
	}
	return d.health.Report().Why
}
