package egress

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
)

// sendRequests sends requests side by side, until the destination has accepted or refused each of them. It counts the samples of accepted
// requests as delivered. It returns the refused requests.
func (s *session) sendRequests(ctx context.Context, requests []*request) (refused []*request, err error) {
	all, sending := errgroup.WithContext(ctx)
	for _, r := range requests {
		all.Go(func() (err error) {
			r.answer, err = s.sendRequest(sending, r)
			return err
		})
	}
	if err := all.Wait(); err != nil {
		return nil, err
	}
	for _, r := range requests {
		switch {
		case r.answer.Outcome == client.Delivered:
			if r.hasKnownRefused {
				if err := r.decodeBody(); err != nil {
					return nil, err
				}
				s.refused.forgetDelivered(r, r.validRecords())
			}
			r.tenant.tally.Delivered += r.samples
		case isUnanswered(r.answer), r.answer.Outcome == client.TooLarge && r.hasKnownRefused && !r.isOneSeries:
			more, err := s.sendInHalves(ctx, r)
			if err != nil {
				return nil, err
			}
			refused = append(refused, more...)
		default:
			refused = append(refused, r)
		}
	}
	return refused, nil
}

// sendRequest sends a request until the destination has accepted or refused its samples or its tenant. ctx ends the pauses. A failed
// attempt without an error means that the request must be divided.
func (s *session) sendRequest(ctx context.Context, r *request) (client.Answer, error) {
	for {
		if err := s.waitForSlot(ctx); err != nil {
			return client.Answer{}, err
		}
		answer := s.target.client.Send(s.sendCtx, client.Request{ // Send checks the lease immediately before
			Tenant: r.tenant.name, Protocol: r.protocol, Body: r.body, Samples: r.samples,
			Zstd: s.target.Queue.MaxBytesPerSecond > 0, // zstd costs CPU time and saves bandwidth, so it is used where bandwidth is limited
		})
		s.metrics.observeAnswer(answer)
		if answer.Confirmed {
			r.countUnconfirmedSamples(&answer)
		}
		s.noteAnswer(r, answer)
		switch answer.Outcome {
		case client.Retry, client.TimedOut, client.Cancelled: // the request is sent again
		case client.WrongProtocol:
			if s.newestProtocol.Swap(uint32(wire.V1)) != uint32(wire.V1) {
				s.logger.Warn("destination does not speak remote write 2.0, sending 1.0", "err", answer.String())
			}
			return answer, errRereadBatches
		default: // delivered or refused
			return answer, nil
		}
		if ctx.Err() != nil {
			return answer, context.Cause(ctx)
		}
		if s.mustRereadBatches(r) {
			return answer, errRereadBatches
		}
		if isUnanswered(answer) && s.mustDivide(r) {
			return answer, nil
		}
	}
}

// mustRereadBatches says whether the batches of a failed request must be read again: requests are smaller by now, or samples have passed
// sample_age_limit. It returns false if the destination has accepted something of their stretch, or may do so with a request in flight:
// that would be sent again.
func (d *delivery) mustRereadBatches(r *request) bool {
	if r.letter != "" { // the dead letter may cause the failures, and an operator may have purged it
		return !slices.ContainsFunc(d.State.DeadLettersToRetry(d.destination), func(l fsm.DeadLetter) bool { return l.ID == r.letter })
	}
	d.mu.Lock()
	inFlight := d.inFlight
	d.mu.Unlock()
	if r.tenant.stretch == nil || inFlight > 0 || !r.tenant.stretch.isUndelivered() {
		return false
	}
	return r.samples > uint64(d.pace.get().samples) || r.tenant.hasBatchOlderThan(d.oldestAllowedTime())
}

// mustDivide says whether a failed request must be divided: requests are smaller by now, and a part of its stretch is delivered.
func (d *delivery) mustDivide(r *request) bool {
	return len(r.batches) > 0 && !r.isOneSeries && !r.tenant.stretch.isUndelivered() && r.samples > uint64(d.pace.get().samples)
}

// sendInHalves divides the series of a request between two requests, and sends these as sendRequests does.
func (s *session) sendInHalves(ctx context.Context, r *request) (refused []*request, err error) {
	if err := s.builder.decodeRequest(r); err != nil {
		return nil, err
	}
	halves, err := r.halve()
	if err != nil {
		return nil, err
	}
	return s.sendRequests(ctx, halves)
}

// waitForSlot waits until one more request may be sent. While the destination fails, one request is sent at a time, after a growing pause.
func (d *delivery) waitForSlot(ctx context.Context) error {
	for ctx.Err() == nil {
		d.mu.Lock()
		most := d.target.Queue.MaxShards
		if d.failures > 0 {
			most = 1
		}
		free, wait, changed := d.inFlight < most, time.Until(d.until), d.changed
		if free && wait <= 0 {
			d.inFlight++
			d.mu.Unlock()
			d.metrics.inFlight.Inc()
			return nil
		}
		d.mu.Unlock()
		if free {
			_ = sleep(ctx, wait)
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

// failuresUntilChange is how often a request is repeated unchanged. Then it becomes smaller, and gets a new connection. A proxy may fail
// because of the size, or the destination's name may have another address by now.
const failuresUntilChange = 3

// slowFailure is how long a failed request must have taken, so that its size may be the cause: a storage or a proxy has given up.
const slowFailure = time.Second

// noteAnswer frees the slot of a request, and decides when the next one may follow.
func (d *delivery) noteAnswer(r *request, answer client.Answer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.metrics.inFlight.Dec()
	d.inFlight--
	close(d.changed)
	d.changed = make(chan struct{})
	accepts := acceptsSamples(answer) || r.hasKnownRefused && answer.Partial // such a request is expected to be refused
	d.accepts.Store(accepts)
	d.isUnanswered = isUnanswered(answer)
	keepsFailing := d.isUnanswered && d.failures >= failuresUntilChange
	isUnfinished := answer.Outcome == client.TimedOut || answer.Outcome == client.Cancelled // drop_oldest may cancel each large request
	if answer.Outcome == client.Limited || isUnfinished || keepsFailing {
		d.pace.halveRequests(r.samples)
	}
	if (answer.Outcome == client.TimedOut || keepsFailing) && answer.Took >= slowFailure && r.samples > samplesFirst {
		d.pace.halveLargestRequest(max(r.samples, 2*samplesFirst), answer.Took) // not below samplesFirst: the cause may also be an outage
	}
	if answer.Outcome == client.Delivered {
		d.pace.noteDelivered(r.samples, answer.Took)
	}
	if keepsFailing {
		d.target.client.Close()
	}
	switch {
	case accepts:
		d.failures, d.failedAlone = 0, 0
		d.accepted.Add(1)
		d.status.set(Up, "")
		r.tenant.accepted.Store(true)
	case d.isUnanswered:
		d.beginPause(Retrying, answer.String(), answer.RetryAfter)
	}
}

// isUnanswered says whether an attempt has failed without a word about its samples or its tenant.
func isUnanswered(a client.Answer) bool {
	return a.Outcome == client.Retry || a.Outcome == client.TimedOut
}

// acceptsSamples says whether a destination accepts samples, by its answer to a request. Samples that are refused only for their time count
// as accepted.
func acceptsSamples(a client.Answer) bool {
	return a.Outcome == client.Delivered || a.Reason.AboutTime()
}

// pauseAfter begins a pause after an answer that makes other requests useless for now.
func (d *delivery) pauseAfter(state, why string, asked time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.beginPause(state, why, asked)
}

// beginPause begins a pause in which nothing is sent. It is as long as the destination has asked for, or longer. Requests that fail side by
// side count as one failure. The caller holds the lock.
func (d *delivery) beginPause(state, why string, asked time.Duration) {
	d.status.set(state, why)
	d.metrics.retries.Inc()
	now := time.Now()
	if !now.Before(d.until) {
		d.countFailure()
		asked = max(asked, backoff(d.failures, d.target.Queue.MinBackoff, d.target.Queue.MaxBackoff))
	}
	if until := now.Add(asked); until.After(d.until) {
		d.until = until
	}
}

// countFailure counts a failure. For a single tenant, it also notes whether other tenants were accepted since the failure before. The
// caller holds the lock.
func (d *delivery) countFailure() {
	if d.failures++; d.others == nil {
		return
	}
	accepted := d.others.accepted.Load()
	if d.failures > 1 && accepted != d.othersAccepted {
		d.failedAlone++
	}
	d.othersAccepted = accepted
}

// backoff returns the pause after so many failures in a row. It doubles from low to high. Each pause is shortened at random by at most a
// tenth, so that several nodes or destinations do not retry at the same moment.
func backoff(failures int, low, high time.Duration) time.Duration {
	d := low
	for ; failures > 1 && d < high; failures-- {
		d *= 2
	}
	d = min(d, high)
	return d - time.Duration(rand.Int64N(int64(d)/10+1))
}

// sleep waits for d unless ctx ends first.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
