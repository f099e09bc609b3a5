package egress

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"
)

// session is one run of a delivery. It begins at the committed cursor, and ends with an error or when the delivery must stop.
type session struct {
	*delivery
	builder        *builder
	sendCtx        context.Context     // the end of this context cancels the requests in flight
	tenants        *tenants            // nil in the delivery of a single tenant
	letters        *rate.Limiter       // limits how many bytes of dead letters are written
	retryLettersAt time.Time           // after a 429, dead letters wait until this time, and the backlog does not
	endedCauses    []*cause            // the destination accepts their series again, so these go back into the normal requests
	uncommitted    *semaphore.Weighted // limits the stored bytes that are sent, or being sent, and not yet committed
}

// runSession runs readStretches, deliverStretches and commitStretches until one of them fails or ctx ends. Each stretch of the log goes
// through them in this order. After the end of ctx no new request begins. The end of sendCtx cancels the requests in flight.
func (d *delivery) runSession(ctx, sendCtx context.Context, at uint64) error {
	s := &session{
		delivery: d, builder: &builder{delivery: d, rules: newRelabeller(d.target.Relabel)}, sendCtx: sendCtx,
		letters: rate.NewLimiter(lettersPerSecond, lettersBurst), uncommitted: semaphore.NewWeighted(uncommittedMax),
	}
	if !d.apart {
		s.tenants = &tenants{delivery: d, deferredUpTo: map[string]uint64{}}
	}
	if err := s.discardUncommittedLetters(sendCtx, at); err != nil {
		return err
	}
	committing, stopCommitting := context.WithCancel(context.WithoutCancel(ctx))
	defer stopCommitting()
	read, delivered := make(chan *stretch), make(chan *stretch, deliveredMax)
	parts, ctx := errgroup.WithContext(ctx)
	parts.Go(func() error { return s.readStretches(ctx, at, read) })
	parts.Go(func() error {
		defer time.AfterFunc(flushWithin, stopCommitting)
		defer close(delivered)
		return s.deliverStretches(ctx, read, delivered)
	})
	parts.Go(func() error { return d.commitStretches(committing, at, delivered, s.uncommitted) })
	return parts.Wait()
}

// deliverStretches delivers one stretch of the log after the other. It hands a stretch on when each of its samples is delivered, stored as
// a dead letter, counted as dropped, or left to its tenant's cursor. When ctx ends, it begins no more requests.
func (s *session) deliverStretches(ctx context.Context, read <-chan *stretch, delivered chan<- *stretch) error {
	sometimes := rate.Sometimes{Interval: 10 * time.Second}
	for {
		sometimes.Do(s.refused.forgetEndedSeries)
		if err := s.sendDeadLetters(ctx); err != nil {
			return err
		}
		var next *stretch
		idle := time.Now()
		select {
		case next = <-read:
		case <-time.After(checkInterval): // an operator may want dead letters sent again
			continue
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if len(s.endedCauses) > 0 && !s.HasLittleRoom() {
			if err := s.awaitCursor(ctx, 0); err != nil {
				return err
			}
			s.refused.forgetCauses(s.endedCauses)
			s.endedCauses = nil
		}
		if err := s.uncommitted.Acquire(ctx, next.stored); err != nil {
			return context.Cause(ctx)
		}
		s.pace.noteStretch(next, idle)
		s.tenants.leaveOutTenants(ctx, next)                  // only while the destination refuses a tenant, or is behind
		if err := s.builder.buildRequests(next); err != nil { // readStretches has built those of a full stretch already
			return err
		}
		refused, err := s.sendRequests(ctx, next.requests())
		if err != nil {
			return err
		}
		if err := s.storeDeadLetters(ctx, next, refused); err != nil {
			return err
		}
		select {
		case delivered <- next:
		case <-s.sendCtx.Done(): // a session must also end while no cursor command can be committed
			return context.Cause(ctx)
		}
	}
}

// awaitCursor waits until the cursor has passed all earlier stretches. Then newer samples of a refused series may be sent. Before that, a
// new leader would discard the dead letters with its older samples, and send these too late. held is how many uncommitted bytes the present
// stretch has.
func (s *session) awaitCursor(ctx context.Context, held int64) error {
	if err := s.uncommitted.Acquire(ctx, uncommittedMax-held); err != nil {
		return context.Cause(ctx)
	}
	s.uncommitted.Release(uncommittedMax - held)
	return nil
}
