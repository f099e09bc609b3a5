package send

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/flow"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/profile"
	"github.com/highlander-io/highlander/egress/verdict"
	"github.com/highlander-io/highlander/internal/wire"
)

// patienceMin is the minimum time that a request waits for a response while other requests are answered quickly.
const patienceMin = 8 * time.Second

// attempt waits at the gate, sends a part once, and records what the response shows. If no samples are left in the part
// by then, it sends nothing and returns the outcome Cancelled.
//
// After a failure, it sets *inRow to the number of consecutive failures. If inRow is nil, a failure starts no pause and
// does not show in the status.
func (s *Sender) attempt(ctx context.Context, p *part, inRow *int) (client.Answer, error) {
	r, unsent := p.request, client.Answer{Outcome: client.Cancelled}
	if len(r.Pieces) == 0 {
		return unsent, nil
	}
	ticket, err := s.Queue.Enter(ctx, r)
	defer s.Queue.Leave(ticket)
	if err != nil {
		return unsent, err
	}
	if inRow != nil { // a neighbour may be about to get a cursor of its own
		r.Remove(s.Lanes.Takes)
	}
	s.Filter.DropAged(r)
	s.holdUnsent(p)
	s.leaveOutExemplars(r)
	s.Filter.FindOtherForms(r)
	var receipt payload.Receipt
	if !p.state.IsProbe { // a probe may be a repeat on purpose
		receipt = payload.Receipt{}
	}
	body, sent, err := r.Sent(receipt)
	if err != nil {
		body, sent, err = r.Inspect().Request.Sent(receipt)
	}
	if len(r.Pieces) == 0 {
		return unsent, nil
	}
	if err != nil {
		return unsent, fmt.Errorf("join the batches from entry %d on: %w", r.Pieces[0].Account.Index, err)
	}
	began, samples := s.Evidence.Now(), r.Counts().Samples()
	if decoded, _ := wire.DecodedLen(body); decoded == 0 && len(receipt) > 0 {
		// The destination has every sample in the other form. Its response to an empty request would be false evidence.
		receipt.Accept()
		r.Count(samples, "")
		p.effort.delivered.Add(samples)
		r.Pieces = nil
		return unsent, nil
	}
	s.Metrics.inFlight.Inc()
	a, err := s.send(r, client.Request{
		Tenant: r.Tenant, Protocol: r.Protocol, Body: body, Samples: sent, Patience: s.patienceFor(p),
		Zstd: s.Limits.IsZstd, Compact: s.Limits.IsCompact, HasHistograms: r.Counts().Histograms > 0,
		OnSilence: func(why string) {
			if samples > 0 { // also for a probe, because other requests may be waiting for it
				s.Health.RecordFailure(r, flow.Retrying, why, false)
			}
		},
	})
	s.Metrics.inFlight.Dec()
	if err != nil {
		return unsent, err
	}
	if a.Outcome == client.Delivered && (!a.Confirmed || a.Written >= sent) {
		receipt.Accept()
	}
	if a.Written > 0 && sent != samples { // each refused classic sample may belong to another histogram
		refused := sent - min(sent, a.Written)
		a.Written = samples - min(samples, refused)
	}
	s.Metrics.observeAnswer(a, samples, p.state.IsProbe || p.effort.splits.Load() > 0)
	switch {
	case a.Outcome == client.WrongProtocol:
		if before := s.Filter.V2RefusedFor.Swap(new(r.Tenant)); before == nil {
			s.Logger.Warn("destination does not support remote write 2.0, sending 1.0", "err", a.String())
		}
		return a, ErrPlanAgain
	case !verdict.IsFailure(a) && samples > 0:
		s.recordVerdict(p, a, began)
		s.recordExemplars(r, a)
	case verdict.IsFailure(a) && inRow != nil:
		*inRow = s.recordFailure(p, a, began)
	}
	s.Queue.RecordAnswer(ticket, a)
	return a, nil
}

// send passes the body of r to the client, which checks the lease immediately before it sends.
//
// A session that began before the destination's first response has planned custom buckets of remote write 1.0 as they
// are. Some storages would confirm and misread them, so it is first found out who responds.
func (s *Sender) send(r *payload.Request, out client.Request) (client.Answer, error) {
	if s.planned == profile.ConvertForHandshake || !s.Filter.MayBeMisread(r) {
		return s.Client.Send(s.inFlight, out), nil
	}
	if s.Filter.Allowed().CustomBuckets == profile.AskForHeader {
		if a, isFailing := s.askWhoResponds(r, out); isFailing {
			return a, nil
		}
	}
	for s.Filter.Allowed().MayAskHandshake && !s.Client.AskHandshake(s.inFlight, r.Tenant) {
		if a, isForRequest := s.sendWithoutHandshake(r, out); isForRequest {
			return a, nil
		}
	}
	now := s.Filter.Allowed().CustomBuckets
	if now == profile.ConvertForHandshake || now == profile.ConvertForHeader && s.planned < profile.Keep {
		return client.Answer{}, ErrPlanAgain
	}
	return s.Client.Send(s.inFlight, out), nil
}

// sendWithoutHandshake follows a failed handshake. If r has custom buckets, a request without histograms goes first: if
// that fails too, its answer stands for r, and if it is delivered, the handshake must be tried again.
func (s *Sender) sendWithoutHandshake(r *payload.Request, out client.Request) (a client.Answer, isForRequest bool) {
	if r.HasCustomBuckets() {
		switch a, isTelling := s.sendWithoutHistograms(r, out); {
		case a.Outcome == client.Delivered:
			s.Client.Profile().RecordDeliveredWithoutHandshake()
			return a, false
		case isTelling && verdict.IsFailure(a):
			return a, true
		}
	}
	if a = s.Client.Send(s.inFlight, out); a.Outcome == client.Delivered {
		s.Client.Profile().RecordDeliveredWithoutHandshake()
	}
	return a, true
}

// sendWithoutHistograms sends an empty request in the place of r. Some gateways fail all empty requests, so after a
// status that they use, it sends a float sample of r. isTelling is false if r has none.
func (s *Sender) sendWithoutHistograms(r *payload.Request, out client.Request) (a client.Answer, isTelling bool) {
	out.Body, out.Samples = wire.Compress(nil, nil), 0
	a = s.Client.Send(s.inFlight, out)
	if !slices.Contains([]int{http.StatusForbidden, http.StatusInternalServerError, http.StatusBadGateway}, a.Status) {
		return a, true
	}
	if out.Body, out.Samples = firstFloatOf(r), 1; out.Body == nil {
		return a, false
	}
	return s.Client.Send(s.inFlight, out), true
}

// askWhoResponds sends a request without histograms in the place of r, and records whether its response names a host.
func (s *Sender) askWhoResponds(r *payload.Request, out client.Request) (a client.Answer, isFailing bool) {
	a, isTelling := s.sendWithoutHistograms(r, out)
	if !isTelling && !a.NamesHost {
		return a, false
	}
	if verdict.IsFailure(a) && !a.NamesHost {
		return a, true
	}
	s.Client.Profile().RecordHeader(a.NamesHost)
	return a, false
}

// firstFloatOf returns a body with the oldest sample of the first float series of r, or nil if there is none.
func firstFloatOf(r *payload.Request) []byte {
	for c := range r.Decode() {
		if i := slices.IndexFunc(c.Series, payload.Series.IsFloat); i >= 0 {
			return c.Single(c.Series[i], c.Series[i].Oldest).Pieces[0].Body
		}
	}
	return nil
}

// try sends a probe once, and returns the response. A failure starts no backoff, and does not show in the status.
func (s *Sender) try(ctx context.Context, probe *payload.Request) (client.Answer, error) {
	return s.attempt(ctx, newProbe(probe), nil)
}

// newProbe returns a part for a request that is sent only to see the response. Its effort.answer is Cancelled until
// there is one.
func newProbe(r *payload.Request) *part {
	unsent := client.Answer{Outcome: client.Cancelled}
	return &part{request: r, effort: &effort{answer: unsent}, state: verdict.State{IsProbe: true}}
}

// patienceFor returns how long a request waits on a silent connection; zero means the full remote_timeout. The time is
// shorter only if quick responses to other requests show that silence means a dead connection rather than a slow
// storage. So it is zero before the first delivery. It is also zero once the part's connection has broken or fallen
// silent (p.cuts) several times, or even once if no other request has been accepted since.
func (s *Sender) patienceFor(p *part) time.Duration {
	slowest := s.Pace.Slowest()
	hasOthersGoneOn := s.Health.IsAccepting() || s.Evidence.HasProofAfter(p.firstFailed)
	if slowest == 0 || p.cuts >= verdict.FailuresUntilChange || p.cuts > 0 && !hasOthersGoneOn {
		return 0
	}
	return max(patienceMin, 2*slowest)
}

// recordVerdict updates the lane's health and the destination's evidence after a response that accepts or refuses
// samples. began is when the attempt started. A refusal for timestamps counts as an acceptance here, because it shows
// that the destination works. So does a refusal of series that were refused before, but that is no proof for other
// requests. Any other refusal leaves the lane's health unchanged.
func (s *Sender) recordVerdict(p *part, a client.Answer, began flow.Moment) {
	switch {
	case a.Outcome == client.Delivered, a.Reason.AboutTime():
	case a.Outcome == client.Refused && p.state.Class.WasRefused():
		began = 0 // it shows that the tenant is let in, but not that any series is accepted
	default:
		s.Evidence.RecordRefused(p.request)
		return
	}
	s.Health.RecordAccepted(p.request, began, a.Outcome == client.Delivered)
	s.Queue.RecordAccepted(p.request.Tenant)
	if a.Outcome == client.Delivered && !s.isFuture(p.request) {
		s.Evidence.RecordDelivered()
	}
}

// recordFailure begins a pause after a failed attempt. It returns the number of failures in a row. It also updates the
// part's history and the lane's health, and replaces connections that may be broken. After a broken connection, a
// timeout or a 5xx the storage may have some of the samples, so the part is marked as uncertain.
func (s *Sender) recordFailure(p *part, a client.Answer, began flow.Moment) (inRow int) {
	r := p.request
	p.state.Failures++
	p.failingFrom, p.firstFailed = cmp.Or(p.failingFrom, time.Now()), cmp.Or(p.firstFailed, began)
	if a.Cut {
		p.cuts++
	}
	if a.Cut || a.Status/100 == 5 || a.Outcome == client.TimedOut {
		p.state.IsUncertain = true
		if p.state.Phase == verdict.Rechecked {
			p.state.Phase = verdict.Offered
		}
	}
	s.Filter.ResendMetadata()
	if a.Outcome == client.Cancelled || r.Counts().Samples() == 0 { // no sample may wait for metadata
		return 0
	}
	s.Metrics.retries.Inc()
	inRow = s.Queue.BackOff(r.Tenant, verdict.IsAboutTenant(a))
	if a.IsWithheld { // the leader's lease has lapsed or the encoding changes, and the destination may be healthy
		return inRow
	}
	// The first 429 after a success hits all concurrent requests, so it says nothing about this one. Counting it would
	// give the last of them long pauses, and halve them.
	if a.Outcome == client.Limited && inRow == 1 {
		p.state.Failures = max(p.state.Failures-1, 1)
		if p.state.Failures == 1 {
			p.failingFrom = time.Now()
		}
	}
	// What has silenced one connection, such as a firewall that forgot it, has probably silenced the idle ones too.
	if a.Cut || a.Outcome == client.NotAllowed || max(inRow, p.state.Failures) > verdict.FailuresUntilChange {
		s.Client.Renew()
	}
	// A full queue drops packets, which now and then stalls one connection. Its retry takes seconds, but that is no
	// outage. A real one shows as silence, or when the retry fails.
	if a.Cut && p.state.Failures == 1 && s.Pace.HasLongQueue() {
		return inRow
	}
	state, why := flow.Retrying, a.String()
	if a.Outcome == client.NotAllowed {
		state = flow.Blocked
	}
	if a.RetryAfter > 0 {
		why += fmt.Sprintf(" (it asks for a pause until %s; `highlander destination resume` ends the pause)",
			s.Raft.Now().Add(a.RetryAfter).UTC().Format(time.TimeOnly+" MST"))
	}
	s.Health.RecordFailure(r, state, why, verdict.IsAboutTenant(a) || a.RetryAfter > 0)
	return inRow
}

// uncovered records the kinds of data that a storage's out-of-order window has turned out not to cover, in a lane that
// sends older samples than the live ones. Without it, each request of the lane would be refused first, and cross the
// link twice.
type uncovered struct {
	exemplars, histograms atomic.Bool
}

// strip takes exemplars and metadata out of a request that was not accepted with them.
func (s *Sender) strip(r *payload.Request) {
	s.Metrics.exemplars.Add(float64(r.Counts().Exemplars))
	r.RemoveExtras()
}

// recordExemplars learns from a response whether the storage refuses the lane's exemplars. It must be called before the
// request leaves the gate, so that the next request already omits them.
func (s *Sender) recordExemplars(r *payload.Request, a client.Answer) {
	isAboutExemplars := a.Outcome == client.Refused && strings.Contains(a.Text, "exemplar") && r.Counts().Exemplars > 0
	if !isAboutExemplars || !s.Finder.Lane.IsBehindLive() {
		return
	}
	if wasKnown := s.uncovered.exemplars.Swap(true); !wasKnown {
		s.Logger.Warn("destination refuses exemplars that are older than its newest ones; these samples are sent without them",
			"err", a.String())
	}
}

// leaveOutExemplars takes the exemplars out of a request if the storage would refuse them.
func (s *Sender) leaveOutExemplars(r *payload.Request) {
	if s.uncovered.exemplars.Load() {
		s.Metrics.exemplars.Add(float64(r.Counts().Exemplars))
		r.RemoveExemplars()
	}
}

// separateHistograms divides a request into floats and histograms if the storage may refuse only the latter. That is
// assumed once it has refused a mixed request in a lane that is behind live: some out-of-order windows cover only
// floats.
func (s *Sender) separateHistograms(r *payload.Request) payload.Division {
	if c := r.Counts(); !s.uncovered.histograms.Load() || c.Floats == 0 || c.Histograms == 0 {
		return r.Whole()
	}
	if in := r.Inspect(); in.Shape.IsMixed {
		return in.ByKind()
	}
	return r.Whole()
}
