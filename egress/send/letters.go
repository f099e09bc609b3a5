package send

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/flow"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/verdict"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/periodic"
)

// RetryDeadLetters sends the dead letters that an operator has marked for a retry, until ctx is done. It runs
// concurrently with the backlog, and does not move the cursor, which has already passed their batches.
func (s *Sender) RetryDeadLetters(ctx context.Context) error {
	const checkInterval = 250 * time.Millisecond
	for pause, failures := checkInterval, 0; flow.Sleep(ctx, pause) == nil; {
		pause = periodic.Until(checkInterval)
		for _, l := range s.Raft.State.DeadLettersToRetry(s.Finder.Lane.Destination) {
			if !s.Raft.Handles(s.Finder.Lane, l.Group) {
				continue
			}
			a, err := s.sendDeadLetter(ctx, &l)
			if err != nil {
				return err
			}
			if verdict.IsFailure(a) && a.Outcome != client.NotAllowed {
				failures++
				pause = max(pause, a.RetryAfter, s.Limits.Backoff(failures))
				break
			}
			op := &fsm.DeadLetterOp{Op: fsm.OpDelivered, ID: l.ID}
			if a.Outcome != client.Delivered {
				op.Op, op.Status, op.Answer = fsm.OpRefused, a.Status, a.Text
			}
			failures = 0
			if err := s.Raft.ChangeLetter(s.inFlight, op); err != nil {
				return fmt.Errorf("send dead letter %s: %w", l.ID, err)
			}
		}
	}
	return context.Cause(ctx)
}

// sendDeadLetter sends a dead letter once.
func (s *Sender) sendDeadLetter(ctx context.Context, l *fsm.DeadLetter) (client.Answer, error) {
	r, err := s.Filter.RequestFor(l)
	if err != nil {
		return client.Answer{Outcome: client.Refused, Text: "cannot be sent: " + err.Error()}, nil
	}
	return s.sendLetterPart(ctx, r)
}

// sendLetterPart sends a dead letter, or a part of one. Classic series can make a letter far larger than it is in the
// log, so it is then divided, and sent until a part fails. sample_age_limit does not apply: the piece gets the highest
// possible timestamps, which exempts it from that limit.
func (s *Sender) sendLetterPart(ctx context.Context, r *payload.Request) (a client.Answer, err error) {
	parts := []*payload.Request{r}
	if n := s.Pace.PartsFor(r); n > 1 && r.HasClassic() {
		parts = r.Inspect().BySize(n).Parts
	}
	if len(parts) > 1 {
		for _, part := range parts {
			if a, err = s.sendLetterPart(ctx, part); err != nil || a.Outcome != client.Delivered {
				break
			}
		}
		return a, err
	}
	for i := range r.Pieces {
		r.Pieces[i].Counts.MinTime = math.MaxInt64
		r.Pieces[i].Counts.MaxTime = math.MaxInt64
	}
	a, err = s.try(ctx, r)
	if a.Outcome == client.Delivered && a.Confirmed && a.Written < r.Counts().Samples() {
		a.Outcome = client.Refused
	}
	return a, err
}
