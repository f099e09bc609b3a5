// Package send delivers requests to a destination. After each response it collects facts, asks package verdict what to
// do next, and does that. Only this package sends the samples of the log.
//
// A request that is refused or too large is divided into parts, and each part is sent in the same way. A probe is a
// single sample that is sent only to learn something. A refusal is believed only with proof: the destination must have
// accepted other samples, because it might be refusing everything.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - gate: the place where the requests of all lanes of a destination wait until they may be sent.
//   - verdict: the next action that package verdict decides on. A response "is a verdict" if it accepts or refuses.
//   - neighbour: a probe from another group, which shows whether a failure affects the whole storage.
//   - part: a planned request, or one of the requests into which it is divided, together with its history.
//   - effort: the state that all parts of one planned request share, such as the search steps used and whether there is
//     proof.
package send

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/cursor"
	"github.com/highlander-io/highlander/egress/flow"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/probe"
	"github.com/highlander-io/highlander/egress/profile"
	"github.com/highlander-io/highlander/egress/verdict"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/periodic"
)

// The budget for searches, which divide a refused request to find the refused series. Each planned request gets
// splitsFree steps. If the destination stores nothing of a refused request, a search saves samples, so it may continue
// with a budget that all requests share. A job with very many refused series would use up any budget, so it may not use
// the last splitsReserved steps.
const splitsFree, splitsBurst, splitsReserved, splitsPerSecond = 24, 1024, 768, 2

// ErrPlanAgain says that the planned batches must be read again, because the destination needs them in another form.
var ErrPlanAgain = errors.New("the waiting batches must be read again")

// Deps are the parts that a Sender uses.
type Deps struct {
	Client     *client.Client
	Limits     flow.Limits
	Filter     *payload.Filter
	Pace       *flow.Pace
	Queue      *flow.Queue
	Evidence   *flow.Evidence
	Health     *flow.Health
	Refused    *probe.Refused
	Repeats    *probe.Repeats
	Claim      *probe.Claim
	Finder     *probe.Finder
	LiveFinder *probe.Finder // for an overtaken part: the Finder of the common lane
	Lanes      *cursor.Lanes
	Raft       cursor.Raft
	Metrics    *Metrics
	Logger     *slog.Logger
}

// Sender sends the requests of one session.
type Sender struct {
	Deps
	inFlight  context.Context // cancelling it cancels the requests in flight
	splits    *rate.Limiter
	uncovered uncovered
	// planned is how custom buckets were treated when the session began to plan.
	planned profile.CustomBuckets
	// beganAfter is the lane's cursor when the session began.
	beganAfter uint64

	comparing      sync.Mutex    // held while a neighbour is tried
	lastFarSearch  time.Time     // when a neighbour far ahead was last searched for
	neighbours     int           // how many neighbours were searched for
	proving        chan struct{} // has a value while a request looks for proof
	rounds         int           // how often that has failed in a row
	hasLookedAhead bool          // one of these rounds has had later samples to try

	mu         sync.Mutex
	provenUpTo map[fsm.GroupID]uint64   // the destination has accepted a sample of this batch while it refused earlier ones
	scouting   map[string]chan struct{} // see scoutLock
	floors     map[fsm.GroupID]*ageFloor
}

// New returns a Sender. Its requests in flight are cancelled when ctx is done.
func New(ctx context.Context, d Deps) *Sender {
	beganAfter, _, _ := d.Finder.Lane.Position(d.Finder.Log.State)
	return &Sender{
		Deps: d, inFlight: ctx, splits: rate.NewLimiter(splitsPerSecond, splitsBurst), proving: make(chan struct{}, 1),
		provenUpTo: map[fsm.GroupID]uint64{}, scouting: map[string]chan struct{}{},
		floors: map[fsm.GroupID]*ageFloor{}, planned: d.Filter.Allowed().CustomBuckets, beganAfter: beganAfter,
	}
}

// part is a planned request, or a part of one, with its history. When it is divided, its parts inherit all fields.
type part struct {
	request *payload.Request
	effort  *effort
	state   verdict.State

	scout       *probe.Scout // nil unless the part is a scout; see makeRepeatable
	hadScout    bool         // a scout was taken out of it
	classified  int          // the version from Refused.Of at which its class was determined
	cuts        int          // attempts whose connection broke or fell silent
	refusedUpTo int64        // what FindBoundary has found
	failingFrom time.Time    // its first failure
	shrunkFrom  payload.Size // the size of the failing request from which it was split off
	firstFailed flow.Moment  // the beginning of its first failed attempt
	compared    flow.Moment  // when it was last compared with other groups
	refusedAt   flow.Moment  // when it was first refused without proof
}

// effort holds the state that all parts of one planned request share.
type effort struct {
	splits    atomic.Int32
	fruitless atomic.Int32 // see fruitlessMax
	isProven  atomic.Bool
	delivered atomic.Uint64
	answer    client.Answer // of a probe
}

// Offer sends a request, and retries or divides it as needed. If it returns no error, each sample is counted as
// delivered or dropped, is waiting to become a dead letter, or is left to an isolated lane.
func (s *Sender) Offer(ctx context.Context, r *payload.Request) (delivered uint64, err error) {
	p := &part{request: r, effort: &effort{}}
	err = s.deliver(ctx, p)
	return p.effort.delivered.Load(), err
}

// deliver sends a part, and then the parts into which it is divided, until none is left. Parts that share no series are
// sent concurrently.
func (s *Sender) deliver(ctx context.Context, first *part) error {
	for todo := []*part{first}; len(todo) > 0; {
		parts, inOrder, err := s.offerOnce(ctx, todo[0])
		todo[0], todo = nil, todo[1:]
		if err == nil && !inOrder && len(parts) > 1 {
			all, ctx := errgroup.WithContext(ctx)
			for _, p := range parts {
				all.Go(func() error { return s.deliver(ctx, p) })
			}
			parts, err = nil, all.Wait()
		}
		if err != nil {
			return err
		}
		todo = append(parts, todo...)
	}
	return nil
}

// offerOnce sends a part once, unless it must be divided first. It returns the parts that still have to be sent, and
// whether they must be sent one after another. It divides a part to separate series that were refused before, to meet
// the size limits, to separate histograms from floats, or to make it safe to retry, in that order.
func (s *Sender) offerOnce(ctx context.Context, p *part) (parts []*part, inOrder bool, err error) {
	s.removeExcluded(p.request)
	s.holdUnsent(p)
	if len(p.request.Pieces) == 0 {
		return nil, false, nil
	}
	if parts = s.divideByClass(p); parts != nil {
		return parts, len(parts[verdict.Crowded].request.Pieces) > 0, nil // send the crowded jobs after the others, which serve as proof
	}
	d := p.request.Whole()
	if n := s.Pace.PartsFor(p.request); n > 1 && !p.state.IsProbe {
		d = p.request.Inspect().BySize(n)
	}
	isWhole := func() bool { return err == nil && len(d.Parts) == 1 && d.Parts[0] == p.request }
	if isWhole() {
		d = s.separateHistograms(p.request)
	}
	if isWhole() {
		d, err = s.makeRepeatable(ctx, p)
	}
	if isWhole() {
		d, err = s.sendAndApplyVerdicts(ctx, p)
	}
	p.state.HadRepeats = p.state.HadRepeats || d.InOrder
	for _, r := range d.Parts {
		one := *p
		one.request = r
		parts = append(parts, &one)
	}
	return parts, d.InOrder, err
}

// removeExcluded removes the samples that this lane must no longer send, because their group has just got an isolated
// lane, or because they are older than sample_age_limit.
func (s *Sender) removeExcluded(r *payload.Request) {
	r.Remove(s.Lanes.Takes)
	s.Filter.DropAged(r)
}

// divideByClass takes the series that are known to be refused out of a request, into requests of their own. It returns
// one part for each verdict.Class, some of them empty. It returns nil if the part is a probe or already has a class, or
// if no series of its tenant is newly refused since it was last divided.
func (s *Sender) divideByClass(p *part) (parts []*part) {
	version, _ := s.Refused.Of(p.request.Tenant)
	if p.state.Class != verdict.Unknown || p.state.IsProbe || version == 0 || version == p.classified {
		return nil
	}
	requests, isDue := s.Refused.Partition(p.request)
	for class, r := range requests {
		one := *p
		one.request, one.classified = r, version
		one.state.Class, one.state.IsSearchDue = verdict.Class(class), isDue[class]
		parts = append(parts, &one)
	}
	return parts
}

// sendAndApplyVerdicts makes one attempt, and then carries out verdicts until one of them determines what to send next.
// It returns those requests, or none if the part is finished. Verdicts that only gather information, such as sending
// probes, store their finding in the facts f, and Decide is then asked again about the same response.
func (s *Sender) sendAndApplyVerdicts(ctx context.Context, p *part) (next payload.Division, err error) {
	r, f := p.request, verdict.Facts{HasLanes: s.Lanes != nil}
	a, err := s.attempt(ctx, p, &f.InRow)
	if err != nil || len(r.Pieces) == 0 {
		return next, err
	}
	answered := time.Now()
	if p.state.IsProbe {
		p.effort.answer = a
	}
	if hasFound := s.recallClassicForms(ctx, p, a); hasFound {
		return r.Whole(), nil
	}
	f.Request = r.Shape()
	if a.Outcome == client.Limited {
		f.MayPassLater = s.Pace.MayPassLater(r.Tenant, r.Size().Samples, time.Since(p.failingFrom))
	}
	var in *payload.Inspection
	if a.Outcome != client.Delivered && !verdict.IsFailure(a) && !p.state.IsProbe {
		pieces := len(r.Pieces)
		if in = r.Inspect(); len(r.Pieces) < pieces { // the damaged ones may be the cause
			return r.Whole(), nil
		}
		f.Request = in.Shape
		if verdict.IsForWindow(a) {
			s.Claim.RequestCheck(r.Tenant, r.Counts().MinTime)
		}
		if in.Shape.HasRepeats && r.Span() > 0 && p.state.IsUncertain && a.Reason.AboutTime() {
			s.Repeats.RecordRepeat(r.Tenant, 0, a)
		}
		counts := r.Counts()
		f.Age = verdict.Age{Oldest: counts.MinTime, Newest: counts.MaxTime}
		f.MayHoldUnsent = s.mayHoldUnsent()
	}
	for err == nil {
		s.addSearchFacts(p, a, &f)
		v := verdict.Decide(p.state, f, a)
		s.chargeSearchBudget(p, v, f)
		if err := s.offerClassicSeries(ctx, p, v, a); err != nil {
			return next, err
		}
		switch v.Action {
		case verdict.Ask:
			f.Finding, err = s.probeSingles(ctx, p, in, v.N, a)
		case verdict.FindBoundary:
			f.Finding, p.refusedUpTo, err = boundary{s, in.Newest, a}.find(ctx, v.N)
		case verdict.FindAgeFloor:
			f.Age.Floor, err = s.findAgeFloor(ctx, r, a)
			f.Age.IsFloorKnown = true
		case verdict.ProbeOldest:
			f.Age.OldestProbe = s.probeOldest(ctx, in)
		case verdict.Compare:
			f.Finding, f.Others, err = s.compareWithOthers(ctx, p, a, f)
		case verdict.IsolateTenant, verdict.IsolateGroup:
			s.isolate(r, a, v.Action == verdict.IsolateTenant)
			f.Finding = verdict.Alike
		case verdict.Retry:
			return r.Whole(), s.pause(ctx, p, f.InRow, answered)
		case verdict.Prove:
			return r.Whole(), s.awaitProof(ctx, p, in, a)
		case verdict.Recheck:
			p.state.Phase, p.state.HadRepeats = verdict.Rechecked, true
			_, err = s.sendUntilVerdict(ctx, singleSampleProbes(in.Newest, in.Newest.Spread(v.N), false)...)
			return r.Whole(), err
		case verdict.Count, verdict.GiveUp:
			s.settle(p, v, a)
			if a.Outcome == client.Delivered && !p.state.IsProbe && v.Delivered >= f.Request.Samples {
				err = s.repeatIfDue(ctx, p, a)
			}
			return next, err
		case verdict.HoldBelowAgeFloor:
			return r.Whole(), nil
		case verdict.HoldOldest:
			s.holdOldest(p, v, a)
			return r.Whole(), nil
		case verdict.HoldOldestKeepNewest:
			s.holdOldest(p, v, a)
			return s.reshape(p, r.Inspect(), v, a), nil
		default:
			return s.reshape(p, in, v, a), nil
		}
	}
	return next, err
}

// addSearchFacts updates the facts for verdict.Decide that concurrent requests may have changed. MaySplit says that the
// budget allows another step of the search: the request has free steps left, or the shared budget (s.splits) has. With
// IsCrowded, so many series are refused that only the surplus of the shared budget may be used. IsProven says that
// there is proof.
//
// It also adds the facts about the lane. IsOwed says that the storage is still missing the lane's samples although it
// has newer ones, so that the log must hold them if they are refused.
func (s *Sender) addSearchFacts(p *part, a client.Answer, f *verdict.Facts) {
	_, isCrowded := s.Refused.Of(p.request.Tenant)
	f.IsCrowded = isCrowded && !a.Partial && p.state.Class != verdict.Unknown
	f.MaySplit = p.effort.splits.Load() < splitsFree || !a.Partial && s.splits.Tokens() >= 1
	if f.IsCrowded {
		f.MaySplit = s.splits.Tokens() >= splitsReserved
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	proof := verdict.Proof{WasFound: p.effort.isProven.Load(), HasDeliveredPart: p.effort.delivered.Load() > 0}
	proof.HasLaterSample = slices.ContainsFunc(p.request.Pieces, func(piece payload.Piece) bool {
		return piece.Account.Index < s.provenUpTo[piece.Account.Group]
	})
	f.IsProven = proof.Holds(p.state)
	f.IsBehindLive = s.Finder.Lane.IsBehindLive()
	f.IsLateBatch = s.Finder.Lane.Purpose == fsm.OfLate
	f.IsOwed = s.Finder.Lane.Purpose == fsm.OfOvertaken || f.IsLateBatch || s.Filter.HoldsAged
}

// chargeSearchBudget counts a search step against its planned request. Steps beyond splitsFree, and all steps for
// crowded jobs, also take a token from the budget that all requests share.
func (s *Sender) chargeSearchBudget(p *part, v verdict.Verdict, f verdict.Facts) {
	if !v.Spends {
		return
	}
	if used := p.effort.splits.Add(1); used > splitsFree || f.IsCrowded {
		s.splits.Allow()
	}
}

// pause makes a request back off if it keeps failing while others succeed. The lane's pause at the gate does not cover
// that case, because every success resets it. inRow is the number of consecutive failures on which the lane's pause is
// based; a request that has not failed more often than that does not wait here. failed is when its last attempt ended.
func (s *Sender) pause(ctx context.Context, p *part, inRow int, failed time.Time) error {
	s.removeExcluded(p.request)
	if len(p.request.Pieces) == 0 || p.state.Failures <= inRow {
		return nil
	}
	return periodic.Sleep(ctx, time.Until(failed.Add(s.Limits.Backoff(p.state.Failures))))
}

// reshape carries out the verdicts that change or divide a request, and returns the requests to send instead. It
// removes exemplars and metadata, drops samples that are refused for their timestamps, or divides the request by size,
// piece, time, kind of sample, job or series. After a division by job or series, the phase Narrowed tells later
// verdicts that a part has only some series of its batch. in is the decoded request; it is nil after a failure, and the
// request is then decoded here.
func (s *Sender) reshape(p *part, in *payload.Inspection, v verdict.Verdict, a client.Answer) payload.Division {
	r := p.request
	if v.Action == verdict.Strip {
		s.strip(r)
		return r.Whole()
	}
	if in == nil {
		in = r.Inspect()
	}
	switch {
	case len(r.Pieces) == 0:
		return r.Whole()
	case v.Action == verdict.Shrink:
		s.learnSize(p, a)
		return in.BySize(v.N)
	case v.Action == verdict.SplitByPiece:
		if verdict.IsFailure(a) && !verdict.IsSlow(a) {
			s.learnSize(p, a)
		}
		return in.ByPiece(v.N)
	case v.Action == verdict.SplitByTime:
		return in.ByTime()
	case v.Action == verdict.SplitByAge:
		p.state.IsOfOneAge = true
		return in.ByTime()
	case v.Action == verdict.SplitByKind:
		s.uncovered.histograms.Store(s.Finder.Lane.IsBehindLive())
		return in.ByKind()
	case v.Action == verdict.DropOlder:
		s.Raft.Drops.Record(v.Reason, a)
		return in.DropUpTo(p.refusedUpTo, v.Reason)
	case v.Action == verdict.KeepNewest, v.Action == verdict.HoldOldestKeepNewest:
		s.Raft.Drops.Record(v.Reason, a)
		return in.KeepNewest(v.Reason)
	case v.Action == verdict.SplitByJob:
		p.state.Phase = verdict.Narrowed
		return in.ByJob(v.N)
	}
	p.state.Phase, p.state.IsSearchDue = verdict.Narrowed, true
	return in.BySeries(v.N)
}

// learnSize is called when a part is divided after a response that may be about its size. It lowers the size limit of
// later requests, immediately or once the smaller parts are accepted.
func (s *Sender) learnSize(p *part, a client.Answer) {
	r := p.request
	size := r.Size()
	isLarge := size.Samples > verdict.SamplesTiny
	switch {
	case a.Outcome == client.Limited:
		s.Pace.RecordTooMany(r.Tenant, size.Samples)
	case a.Outcome == client.TooLarge && (isLarge || len(r.Pieces) > 1):
		s.Pace.RecordTooLarge(size)
	case a.Status != 0 && isLarge: // it counts only if the parts are accepted
		p.shrunkFrom = size
	}
}

// settle carries out a Count or GiveUp verdict: it gives all samples of a part their outcome, and updates the refused
// series. Count forgets series that were refused before and are now accepted. GiveUp remembers the series as refused,
// and drops their samples or makes dead letters of them.
func (s *Sender) settle(p *part, v verdict.Verdict, a client.Answer) {
	r := p.request
	if v.Reason != "" && !p.state.IsProbe && v.Delivered < r.Counts().Samples() {
		s.Raft.Drops.Record(v.Reason, a)
	}
	if v.Action == verdict.Count {
		r.Count(v.Delivered, v.Reason)
		p.effort.delivered.Add(v.Delivered)
	}
	if v.Delivered > 0 {
		s.recordAcceptedAges(r)
	}
	if a.Outcome == client.Delivered && p.shrunkFrom.Samples > 0 {
		s.Pace.RecordSmallerHelped(p.shrunkFrom, p.failingFrom)
	}
	if v.Action == verdict.Count && (a.Outcome != client.Delivered || !p.state.Class.WasRefused()) {
		return
	}
	for c := range r.Decode() {
		if v.Action == verdict.Count {
			s.Refused.Forget(c)
			continue
		}
		isFirst := s.Refused.Remember(c, v.Class, a, int(p.effort.splits.Load()))
		if isFirst && !a.Reason.AboutTime() && s.Finder.Lane.Purpose != fsm.OfLate {
			s.Logger.Warn("destination refuses series; they are sent separately from the others, and become dead letters",
				"job", c.Series[0].Job, "err", a.String())
		}
		if v.Reason == "" {
			c.MakeLetters(a)
		} else {
			r.With(c.Piece).Count(0, v.Reason)
		}
	}
}
