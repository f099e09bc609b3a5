package send

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/verdict"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/periodic"
)

// RetryDeadLetters sends the dead letters that an operator has marked for a retry, until ctx is done. It runs
// concurrently with the backlog, and does not move the cursor, which has already passed their batches.
func (s *Sender) RetryDeadLetters(ctx context.Context) error {
	const checkInterval = 250 * time.Millisecond
	for pause, failures, marked := checkInterval, 0, 0; periodic.Sleep(ctx, pause) == nil; {
		pause = periodic.Until(checkInterval)
		letters := slices.DeleteFunc(s.Raft.State.DeadLettersToRetry(s.Finder.Lane.Destination), func(l fsm.DeadLetter) bool {
			return !s.Raft.Handles(s.Finder.Lane, l.Group)
		})
		isGrowing := len(letters) > marked // a command marks its letters concurrently, so an older one may still follow
		marked = len(letters)
		if isGrowing {
			continue
		}
		for q := newLetterQueue(s.Filter, s.Pace, letters); q.len() > 0; {
			left := q.len()
			failure, err := s.sendLetterRound(ctx, q)
			if err != nil {
				return err
			}
			marked = q.len()
			if marked < left {
				failures = 0
			}
			if failure != nil {
				failures++
				pause = max(pause, failure.RetryAfter, s.Limits.Backoff(failures))
				break
			}
		}
	}
	return context.Cause(ctx)
}

// sendLetterRound sends the next requests of q concurrently, and commits the outcome of their letters. It leaves half of
// max_shards to live samples. failure is set if a single letter has been neither accepted nor refused.
func (s *Sender) sendLetterRound(ctx context.Context, q *letterQueue) (failure *client.Answer, err error) {
	round := q.nextRound(max(s.Limits.Shards/2, 1))
	answers := make([]client.Answer, len(round))
	var all errgroup.Group
	for i, letters := range round {
		all.Go(func() (err error) {
			if answers[i], err = s.sendLetters(ctx, letters); err != nil || !letters.isSettledBy(answers[i]) {
				return err
			}
			return s.commitLetters(letters, answers[i])
		})
	}
	if err := all.Wait(); err != nil {
		return nil, err
	}
	for i, letters := range round {
		q.record(letters, answers[i])
		if len(letters) == 1 && !letters.isSettledBy(answers[i]) {
			failure = &answers[i]
		}
	}
	if test := q.takeRepeatTest(); test != nil && failure == nil {
		a, err := s.sendLetterPart(ctx, test.sample)
		q.recordRepeatTest(test, a.Outcome == client.Delivered)
		return nil, err
	}
	return failure, nil
}

// isSettledBy reports whether a response is the outcome of each letter. A refusal of several letters does not show which
// of them it is about.
func (j joinedLetters) isSettledBy(a client.Answer) bool {
	isRefusal := !verdict.IsFailure(a) || a.Outcome == client.NotAllowed
	return a.Outcome == client.Delivered || isRefusal && len(j) == 1
}

// sendLetters sends dead letters once, in one request.
func (s *Sender) sendLetters(ctx context.Context, letters joinedLetters) (client.Answer, error) {
	if err := letters[0].unsendable; err != nil {
		return client.Answer{Outcome: client.Refused, Text: "cannot be sent: " + err.Error()}, nil
	}
	r := letters.request()
	a, err := s.sendLetterPart(ctx, r)
	switch {
	case len(r.Pieces) < len(letters): // one was left out as damaged, so the response is not about all of them
		a.Outcome = client.Cancelled
	case a.Outcome == client.TooLarge && len(letters) > 1:
		s.Pace.RecordTooLarge(r.Size())
	}
	return a, err
}

// commitLetters deletes delivered letters, or stores the new refusal. Concurrent entries share a write of the log.
func (s *Sender) commitLetters(letters joinedLetters, a client.Answer) error {
	var all errgroup.Group
	for _, l := range letters {
		all.Go(func() error {
			op := &fsm.DeadLetterOp{Op: fsm.OpDelivered, ID: l.id}
			if a.Outcome != client.Delivered {
				op.Op, op.Status, op.Answer = fsm.OpRefused, a.Status, a.Text
			}
			if err := s.Raft.ChangeLetter(s.inFlight, op); err != nil {
				return fmt.Errorf("send dead letter %s: %w", l.id, err)
			}
			return nil
		})
	}
	return all.Wait()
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
