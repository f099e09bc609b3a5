// Package cursor writes the progress of a delivery to the log: cursor commands, dead letters, gaps, and the progress of
// regrouped windows. It also tracks which tenants and groups have their own cursor.
//
// The planner hands Steps to a Committer. Each step has payload.Accounts, which record the outcomes of its samples. The
// committer advances the cursor once the step's requests have finished.
package cursor

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/highlander-io/highlander/egress/internal/chance"
	"github.com/highlander-io/highlander/egress/internal/flow"
	"github.com/highlander-io/highlander/egress/internal/payload"
	"github.com/highlander-io/highlander/fsm"
)

// Step is a part of the log that the cursor passes as a unit: one batch or one regrouped window, plus the adjacent
// entries without samples. It covers the index range (After, To].
type Step struct {
	After, To uint64
	Accounts  []*payload.Account
	Tasks     []*Task // the requests that carry its samples
	Weight    int64   // its share of UncommittedMax
	Progress  *Progress
}

// Task is a planned request. Its other fields are set when Done is closed.
type Task struct {
	Done        chan struct{}
	Err         error
	IsDelivered bool // the destination has confirmed all its samples
}

// IsOpen reports whether the task has not finished yet.
func (t *Task) IsOpen() bool {
	select {
	case <-t.Done:
		return false
	default:
		return true
	}
}

// Await waits until the task has ended, and returns its error.
func (t *Task) Await(ctx context.Context) error {
	select {
	case <-t.Done:
		return t.Err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Progress says which series of a regrouped window are delivered.
type Progress struct {
	Record  fsm.Window // what is recorded; at first, what an earlier leader has recorded
	Carried []Carried
}

// Carried maps a range of a window's series to the task that sends it. Task is nil if an earlier leader delivered them.
type Carried struct {
	fsm.SeriesRange
	Task *Task
}

func (c Carried) isDelivered() bool {
	if c.Task == nil {
		return true
	}
	return !c.Task.IsOpen() && c.Task.IsDelivered
}

// update brings the record up to date, and reports whether it has changed.
func (p *Progress) update() bool {
	var done []fsm.SeriesRange
	for _, c := range p.Carried {
		if !c.isDelivered() {
			continue
		}
		switch last := len(done) - 1; {
		case last >= 0 && done[last].To == c.From:
			done[last].To = c.To
		case len(done) < fsm.WindowRangesMax:
			done = append(done, c.SeriesRange)
		}
	}
	hasChanged := !slices.Equal(done, p.Record.Done)
	p.Record.Done = done
	return hasChanged
}

// Raft holds what is needed to commit commands to the log.
type Raft struct {
	State *fsm.FSM
	Node  interface {
		Propose(ctx context.Context, entry []byte) (response any, err error)
		Lease() error
	}
	Now                func() time.Time
	HasLittleRoom      func() bool
	DeadLetterMaxBytes int64
	Logger             *slog.Logger
	Drops              *flow.Drops
	Jitter             *chance.Source
}

// declined wraps the FSM's error for a command that was committed but not applied. Proposing it again would not help.
type declined struct{ error }

func (d declined) Unwrap() error { return d.error }

// Commit proposes a command repeatedly until it is committed, ctx is done or leadership is lost. The command may be
// committed more than once, so it must be idempotent.
func (r Raft) Commit(ctx context.Context, command any) error {
	entry, err := fsm.Encode(command)
	if err != nil {
		return err
	}
	pauses := flow.Limits{MinBackoff: 20 * time.Millisecond, MaxBackoff: 500 * time.Millisecond, Jitter: r.Jitter}
	for failures := 1; ; failures++ {
		response, err := r.Node.Propose(ctx, entry)
		if no, isError := response.(error); err == nil && isError {
			return declined{no}
		}
		if err == nil || r.Node.Lease() != nil {
			return err
		}
		if interrupted := flow.Sleep(ctx, pauses.Backoff(failures)); interrupted != nil {
			return err
		}
	}
}

// ChangeLetter commits an operation on a dead letter. It is not an error if the letter no longer exists.
func (r Raft) ChangeLetter(ctx context.Context, op *fsm.DeadLetterOp) error {
	op.Time = r.Now().UnixMilli()
	if err := r.Commit(ctx, op); !errors.As(err, new(declined)) {
		return err
	}
	return nil
}
