// Package cursor writes the progress of a delivery into the log: cursor commands, dead letters, and the progress of
// regrouped windows. It also says which tenants and groups have a cursor of their own.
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

// Step is a part of the log that the cursor passes at once: one batch, or a regrouped window, with the entries without
// samples around it. It has the entries behind the index After, up to the index To.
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

// IsOpen says whether the task has not ended.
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

// Carried says which task has some series of a window. Series that an earlier leader has delivered have none.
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

// update brings the record up to date, and says whether it has changed.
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

// Raft is the way into the log.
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

// declined is the FSM's answer to a committed command that it did not apply. Another proposal would change nothing.
type declined struct{ error }

func (d declined) Unwrap() error { return d.error }

// Commit proposes a command that may be applied twice, until it is committed, ctx ends or leadership is lost.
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

// ChangeLetter commits a command about a dead letter, which may be gone.
func (r Raft) ChangeLetter(ctx context.Context, op *fsm.DeadLetterOp) error {
	op.Time = r.Now().UnixMilli()
	if err := r.Commit(ctx, op); !errors.As(err, new(declined)) {
		return err
	}
	return nil
}
