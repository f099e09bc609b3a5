package egress

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/fsm/wire"
)

const (
	// failuresUntilChange is how often a request is repeated unchanged. Then it becomes smaller, and gets a new connection. A proxy may fail
	// because of the size, or the destination's name may have another address by now.
	failuresUntilChange = 3
	// samplesTiny is down to how many samples a request that keeps failing is divided.
	samplesTiny = 500
)

var (
	// errNothingLeft: all samples of a request have passed sample_age_limit, or are left to a cursor of their own.
	errNothingLeft = errors.New("nothing is left of the request")
	// errOfferAgain: a refused request has changed, or has waited for proof. That can go on for days, so it is no recursion.
	errOfferAgain = errors.New("the request must be offered again")
	// errTrySmaller: a request keeps failing, and its size may be the cause.
	errTrySmaller = errors.New("the request must become smaller")
)

// offer brings a request to the destination. When it returns nil, each sample is counted, waits to become a dead letter,
// or is left to a cursor of its own.
func (s *session) offer(ctx context.Context, r *request) error {
	for {
		if err := s.offerOnce(ctx, r); !errors.Is(err, errOfferAgain) {
			return err
		}
	}
}

func (s *session) offerOnce(ctx context.Context, r *request) error {
	if s.trim(r); len(r.pieces) == 0 {
		return nil
	}
	if r.samples() == 0 {
		return s.offerMetadata(ctx, r)
	}
	if d, must := s.divideBeforeSending(r); must {
		return s.offerParts(ctx, d)
	}
	if isDropped, err := s.dropIfTooOld(ctx, r); isDropped || err != nil {
		return err
	}
	answer, err := s.send(ctx, r)
	switch {
	case errors.Is(err, errNothingLeft):
		return nil
	case errors.Is(err, errTrySmaller):
		return s.offerSmaller(ctx, r, answer)
	case err != nil:
		return err
	case answer.Outcome != client.Delivered:
		return s.resolveRefusal(ctx, r, answer)
	case answer.Confirmed:
		r.count(answer.Written, DroppedRefused)
	default:
		r.count(r.samples(), "")
	}
	s.forgetRefused(r)
	return nil
}

// divideBeforeSending divides a request that has series which are known to be refused, or that is too large by now.
func (s *session) divideBeforeSending(r *request) (d division, must bool) {
	if d, must = s.divideByClass(r); must {
		return d, true
	}
	if n := s.pace.partsFor(r); n > 1 {
		return s.divideForSize(r, n)
	}
	if len(r.pieces) > 1 && s.tooOld.hasGroupOf(r) {
		return s.divideForSize(r, len(r.pieces))
	}
	return d, false
}

// offerSmaller offers a request that keeps failing in two parts.
func (s *session) offerSmaller(ctx context.Context, r *request, last client.Answer) error {
	before := r.size()
	d, ok := s.divideForSize(r, 2)
	if !ok {
		r.failures.count = 0
		d.parts = []*request{r}
	}
	if err := s.offerParts(ctx, d); err != nil {
		return err
	}
	if last.Status != 0 && last.Outcome != client.Limited && before.Samples > samplesTiny && s.isAccepting.Load() {
		s.pace.noteSmallerHelped(before, r.failures.first)
	}
	return nil
}

// offerMetadata sends a request without samples a few times at most. Sources repeat their metadata, and no sample may
// wait for it.
func (s *session) offerMetadata(ctx context.Context, r *request) error {
	for n := 1; n <= failuresUntilChange; n++ {
		answer, err := s.attempt(ctx, r, nil)
		if errors.Is(err, errNothingLeft) || err == nil && !isFailure(answer) {
			return nil
		}
		if err == nil {
			err = sleep(ctx, backoff(n, s.target.Queue.MinBackoff, s.target.Queue.MaxBackoff))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// trim takes out of a request what must not be sent any more.
func (s *session) trim(r *request) {
	if slices.ContainsFunc(r.pieces, s.lanes.takesPiece) {
		r.pieces = slices.DeleteFunc(slices.Clone(r.pieces), s.lanes.takesPiece)
	}
	if s.target.Queue.SampleAgeLimit > 0 {
		young := wire.Everything()
		young.From = s.oldestAllowedTime()
		s.reduce(r, func(c *wire.Counts) bool { return c.Samples() > 0 && c.MinTime < young.From }, young, s.ageLimitReason())
	}
}

// send sends a request until the destination has accepted or refused its samples.
func (s *session) send(ctx context.Context, r *request) (client.Answer, error) {
	for {
		inRow := 0
		answer, err := s.attempt(ctx, r, func(a client.Answer, began moment) { inRow = s.noteFailure(r, a, began) })
		if err != nil || !isFailure(answer) {
			return answer, err
		}
		failed := time.Now()
		if err := s.separateIfAlone(ctx, r, answer); err != nil {
			return answer, err
		}
		if r.failures.count > failuresUntilChange && answer.Status == http.StatusInternalServerError {
			s.removeExtras(r)
		}
		if len(r.pieces) > 0 && r.mustBecomeSmaller(answer, inRow) {
			return answer, errTrySmaller
		}
		// The gate's pause ends with each success, so a request that fails among good ones needs a pause of its own.
		pause := backoff(r.failures.count, s.target.Queue.MinBackoff, s.target.Queue.MaxBackoff)
		if s.trim(r); len(r.pieces) > 0 && r.failures.count > inRow {
			if err := sleep(ctx, time.Until(failed.Add(pause))); err != nil {
				return answer, err
			}
		}
	}
}

// mustBecomeSmaller says whether a failed request should be divided. inRow counts the failures of all requests.
func (r *request) mustBecomeSmaller(a client.Answer, inRow int) bool {
	_, isOneGroup := r.group()
	switch samples := r.samples(); {
	case r.isProbe, a.Outcome == client.Retry && a.Status == 0 && !a.Cut: // or there was no connection
		return false
	case a.Outcome == client.Limited:
		return samples > samplesSmall
	case a.Outcome == client.TimedOut && samples > samplesSmall:
		return true
	case r.failures.count <= failuresUntilChange && (inRow <= failuresUntilChange || a.Cut):
		return false
	default:
		return samples > samplesTiny || !isOneGroup
	}
}

// attempt waits at the gate and sends a request once. After a failure it calls onFailure, if that is set, before the gate
// lets the next request in.
func (s *session) attempt(ctx context.Context, r *request, onFailure func(client.Answer, moment)) (client.Answer, error) {
	if len(r.pieces) == 0 {
		return client.Answer{}, errNothingLeft
	}
	held := r.size().Stored
	if err := s.gate.enter(ctx, r, held); err != nil {
		return client.Answer{}, err
	}
	defer s.gate.leave(held)
	s.trim(r)
	body, err := r.body()
	if err != nil && s.inspect(r) {
		body, err = r.body()
	}
	if len(r.pieces) == 0 {
		return client.Answer{}, errNothingLeft
	}
	if err != nil {
		return client.Answer{}, fmt.Errorf("join the batches from entry %d on: %w", r.pieces[0].account.index, err)
	}
	began, departure := s.accepted.now(), s.pace.depart(r.size(), s.gate.bytesInFlight())
	s.metrics.inFlight.Inc()
	answer := s.target.client.Send(s.sendCtx, client.Request{ // Send checks the lease immediately before
		Tenant: r.tenant, Protocol: r.protocol, Body: body, Samples: departure.size.Samples, Patience: s.patienceFor(r),
		Zstd: s.target.Queue.MaxBytesPerSecond > 0 || s.repeats.isVictoriaMetrics.Load() && s.pace.isLinkFull(),
	})
	s.metrics.inFlight.Dec()
	s.noteAnswer(r, answer, departure, began)
	switch {
	case answer.Outcome == client.WrongProtocol:
		if s.newestProtocol.Swap(uint32(wire.V1)) != uint32(wire.V1) {
			s.logger.Warn("destination does not speak remote write 2.0, sending 1.0", "err", answer.String())
		}
		return answer, errRereadBatches
	case isFailure(answer) && onFailure != nil:
		onFailure(answer, began)
	}
	return answer, nil
}

// patienceFor returns how long a request waits for a response; zero means remote_timeout. Only the quick responses to
// other requests show that a silent connection is not a slow storage.
func (s *session) patienceFor(r *request) time.Duration {
	if r.failures.cuts >= failuresUntilChange || r.failures.cuts > 0 && !s.isAccepting.Load() {
		return 0
	}
	return s.pace.patience()
}

// noteAnswer learns from the response to one attempt.
func (s *session) noteAnswer(r *request, a client.Answer, d departure, began moment) {
	s.metrics.observeAnswer(a, r.isProbe || r.splits.Load() > 0)
	if a.Outcome == client.Delivered {
		s.repeats.isVictoriaMetrics.Store(a.IsVictoriaMetrics)
		s.pace.noteDelivered(d, a)
	} else {
		s.pace.noteFailure(d, a)
	}
	isProof := a.Outcome == client.Delivered || a.Reason.AboutTime()
	isExpected := r.class != unknownSeries && a.Outcome == client.Refused
	if d.size.Samples == 0 || !isProof && !isExpected {
		return
	}
	if !isProof { // it shows that the tenant is let in, but not that any series is accepted
		began = 0
	}
	s.accepted.note(r, began)
	if a.Outcome == client.Delivered {
		s.accepted.noteDelivered(r)
	}
	s.gate.noteAccepted(r.tenant)
	s.isAccepting.Store(true)
	s.status.noteAccepted()
}

// noteFailure begins a pause after a failed attempt. It returns the number of failures in a row.
func (s *session) noteFailure(r *request, a client.Answer, began moment) (inRow int) {
	if r.failures.count++; r.failures.first.IsZero() {
		r.failures.first = time.Now()
	}
	if r.failures.last == 0 {
		r.failures.last = began
	}
	if a.Cut {
		r.failures.cuts++
	}
	if a.Cut || a.Status/100 == 5 || a.Outcome == client.TimedOut {
		r.isUncertain, r.isRechecked = true, false
	}
	if a.Outcome == client.Cancelled {
		return 0
	}
	s.isAccepting.Store(false)
	s.metrics.retries.Inc()
	inRow = s.gate.noteFailure(r.tenant, refusesTenant(a), a.RetryAfter)
	// What has silenced one connection, such as a firewall that forgot it, has probably silenced the idle ones too.
	if a.Cut || a.Outcome == client.NotAllowed || max(inRow, r.failures.count) > failuresUntilChange {
		s.target.client.Close()
	}
	state, why := Retrying, a.String()
	if a.Outcome == client.NotAllowed {
		state = Blocked
	}
	if a.RetryAfter > 0 {
		why += fmt.Sprintf(" (it asks for a pause until %s; `highlander destination resume` ends the pause)",
			s.Now().Add(a.RetryAfter).UTC().Format(time.TimeOnly+" MST"))
	}
	s.status.noteFailure(state, why, !refusesTenant(a), s.others)
	return inRow
}

// isFailure says whether an attempt has ended without a verdict on its samples.
func isFailure(a client.Answer) bool {
	return a.Outcome != client.Delivered && a.Outcome != client.Refused && a.Outcome != client.TooLarge
}

// refusesTenant says whether a destination refuses or limits the sender of a request, whatever its samples are.
func refusesTenant(a client.Answer) bool {
	return a.Outcome == client.NotAllowed || a.Outcome == client.Limited
}
