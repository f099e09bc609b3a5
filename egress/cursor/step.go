// Package cursor writes the progress of a delivery to the log: cursor commands, dead letters, gaps, and the progress of
// regrouped ranges. It also tracks which tenants and groups have their own cursor.
//
// The planner hands Steps to a Committer. Each step has payload.Accounts, which record the outcomes of its samples. The
// committer advances the cursor once the step's requests have finished.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - loss: an uninterrupted run of a group's batches that did not reach the destination.
//   - gap threshold: a loss becomes a gap of its destination once it is longer than fsm.GapThreshold, which is at
//     least 30 seconds.
//   - outdated backlog: waiting batches that the storage refuses as out of order because it already has newer samples
//     of their series, for example after the servers bypassed highlander and wrote to it directly. Unlike refused
//     repeats, these samples are missing from the storage, so the log holds them for a replay.
//   - weight: the share of UncommittedMax, the limit on what is sent but not committed, that a step takes. For a
//     single batch it is about its bytes in the log.
//   - tally: the numbers of samples that were delivered, and dropped for each reason.
//   - drop: moving cursors past batches without delivering them, for an operator's skip or to make room in the log.
//   - listed: recorded in the replicated list of gaps, which operators see.
package cursor

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/highlander-io/highlander/egress/flow"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/random"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/periodic"
)

// Step is a part of the log that the cursor passes as a unit: one batch or one regrouped range, plus the adjacent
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

// Progress says which series of a regrouped range are delivered.
type Progress struct {
	Record  fsm.Window // what is recorded; at first, what an earlier leader has recorded
	Carried []Carried
}

// Carried maps some series of a regrouped range to their task, which is nil if an earlier leader delivered them.
type Carried struct {
	fsm.SeriesRange
	Task *Task
}

// isDelivered reports whether the series are delivered: either by an earlier leader, in which case they have no task,
// or by a request whose samples the destination has all confirmed.
func (c Carried) isDelivered() bool {
	if c.Task == nil {
		return true
	}
	return !c.Task.IsOpen() && c.Task.IsDelivered
}

// update brings the record up to date, and reports whether it has changed. The record lists the delivered ranges of
// series, with adjacent ones merged. Ranges beyond fsm.WindowRangesMax are left out, so the next leader would send them
// again.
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
	Jitter             *random.Source
	// OnDelivered, if not nil, is called for each account with delivered samples before the cursor passes it.
	OnDelivered func(*payload.Account)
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
		if interrupted := periodic.Sleep(ctx, pauses.Backoff(failures)); interrupted != nil {
			return err
		}
	}
}

// ChangeLetter commits an operation on a dead letter. It returns nil if the state machine declines the command for any
// reason, for example because the letter no longer exists or is no longer being retried. An error means that the
// command may not have been committed.
func (r Raft) ChangeLetter(ctx context.Context, op *fsm.DeadLetterOp) error {
	op.Time = r.Now().UnixMilli()
	if err := r.Commit(ctx, op); !errors.As(err, new(declined)) {
		return err
	}
	return nil
}
