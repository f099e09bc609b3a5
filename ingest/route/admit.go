package route

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/merge"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/ingest/tracker"
	"github.com/highlander-io/highlander/internal/periodic"
	"github.com/highlander-io/highlander/internal/wire"
)

// Admit processes a write request. If neither URL nor headers name the source, the labels of the series do.
func (r *Router) Admit(ctx context.Context, rq *Request) (Answer, error) {
	defer rq.Release()
	if rq.From.Source == "" {
		return r.admitByLabels(ctx, rq)
	}
	return r.bufferOrWrite(ctx, rq)
}

// NoteAlive tells the tracker about a request that failed before Admit, because it still shows that its source is
// alive.
func (r *Router) NoteAlive(rq *Request) {
	if rq.From.Source != "" {
		_ = r.authorizeAndTrack(rq) // the request has its answer already
	}
}

// attemptsMax limits how often bufferOrWrite starts over because the group's current source has changed.
const attemptsMax = 5

// bufferOrWrite puts a standby's request into the standby buffer, and the current source's request into the log. If another source becomes
// current meanwhile, bufferOrWrite starts again.
func (r *Router) bufferOrWrite(ctx context.Context, rq *Request) (a Answer, err error) {
	if err = r.authorizeAndTrack(rq); err != nil {
		return a, err
	}
	if err = r.deps.GroupGate(rq.From.Group); err != nil { // also for a standby: it would get ahead, take over and be backfilled
		return a, err
	}
	awaitOthers(rq)
	if len(rq.Ignored) > 0 {
		r.ignored.note(rq, r.deps.Now())
	}
	if err = r.commitTenantHeaders(ctx, rq); err != nil {
		return a, err
	}
	for range attemptsMax {
		switch current, epoch, _ := r.deps.State.Current(rq.From.Group); {
		case rq.From.NeverCurrent:
			a, err = r.write(ctx, rq, merge.Turn{})
		case current != "" && current != rq.From.Source:
			a, err = r.admitStandby(ctx, rq)
		default:
			a, err = r.admitCurrent(ctx, rq, epoch)
		}
		if !errors.Is(err, commit.ErrCurrentChanged) {
			break
		}
	}
	return a, err
}

// authorizeAndTrack tells the tracker that the source has sent a request. It returns an error if the client may not
// write to the group, or if there are too many sources. It sets rq.seen, the tracker's record of the source, which all
// later steps use.
func (r *Router) authorizeAndTrack(rq *Request) (err error) {
	if err = r.authorize(rq, &rq.From); err != nil {
		return err
	}
	if rq.seen, err = r.deps.Tracker.NoteArrival(rq.From); err != nil {
		return err
	}
	rq.From.Group, rq.From.Source = rq.seen.Group, rq.seen.Name // the tracker's copies of the names: the originals would keep the request's URL in memory
	rq.From.NeverCurrent = rq.From.NeverCurrent || rq.From.Source == ""
	rq.Source = sourceOf(rq.From)
	rq.countedBytes = rq.seen.NoteBody(rq.ID(), len(rq.Body))
	return nil
}

// admitStandby puts a standby's request into the standby buffer, and tells the tracker whether that failed. After a
// failure, the standby has newer samples than the tracker has seen.
func (r *Router) admitStandby(ctx context.Context, rq *Request) (Answer, error) {
	return r.buffer(ctx, rq, func() error {
		err := r.deps.Merger.Buffer(ctx, &rq.Request)
		rq.seen.SetRejected(err != nil)
		return err
	})
}

// buffer calls store to put a request into the standby buffer, and then has a majority confirm that this node still
// leads. Without that check, a new leader might already have collected the buffered requests, and would miss this one.
// The body is decoded only if the tracker or the answer needs its counts. The scan is freed before storing if memory is
// short, or if an earlier attempt to write the request may have removed samples from it (isCut).
func (r *Router) buffer(ctx context.Context, rq *Request, store func() error) (a Answer, err error) {
	if rq.Scan == nil && (rq.seen.NeedsBodyCheck() || rq.Protocol == wire.V2) { // the answer to a remote write 2.0 request needs counts, which only the decoded body has
		r.deps.StandbysDecoded.Inc()
		if err = rq.DecodeInTurn(ctx); err != nil {
			return a, err
		}
	}
	a.Outcome = Buffered
	if rq.Scan != nil { // the answer to a standby also counts bad series: they are rejected only if the request is backfilled
		counts := rq.Scan.Counts
		counts.Add(&rq.Scan.Rejected)
		rq.noteDecoded(counts)
		a.Written = newWrittenCounts(counts)
		if rq.isCut || !rq.Budget.IsHalfFree() { // buffering may take seconds
			rq.Release()
		}
	}
	if err = store(); err != nil {
		return a, err
	}
	rq.Release()
	if err = r.deps.Confirm(ctx); err != nil {
		return a, fmt.Errorf("cannot confirm that this node leads: %w", err)
	}
	return a, nil
}

// admitCurrent processes a request of the current source. If the group has no current source yet, it has one chosen and
// returns commit.ErrCurrentChanged. After a switchover, the request must follow the source's buffered requests: it is
// buffered behind a long backfill, and waits for a short one. If it begins after a gap, a standby that has the missing
// samples may take over first.
func (r *Router) admitCurrent(ctx context.Context, rq *Request, epoch uint64) (Answer, error) {
	merger := r.deps.Merger
	if merger.IsFarBehind(rq.Source) {
		a, err := r.buffer(ctx, rq, func() error { return merger.BufferBehindBackfill(ctx, &rq.Request) })
		if !errors.Is(err, standby.ErrFull) { // otherwise the request waits after all
			return a, err
		}
	}
	turn, err := merger.AwaitTurn(ctx, &rq.Request, epoch) // it returns at once, unless the group has just switched over
	if err == nil {
		err = rq.DecodeInTurn(ctx)
	}
	switch {
	case err != nil, !rq.Scan.HasContent():
	case epoch == 0: // the group has never had a current source
		rq.seen.SetReadable()
		err = r.deps.Elector.ChooseFirstSource(ctx, rq.From.Group)
	default:
		err = r.deps.Elector.CheckGap(ctx, &rq.Request, rq.seen, epoch)
	}
	if err != nil {
		return Answer{}, err
	}
	return r.write(ctx, rq, turn)
}

// write writes a request into the log, tells the tracker how new its samples are, and counts the samples that were not
// written.
func (r *Router) write(ctx context.Context, rq *Request, turn merge.Turn) (Answer, error) {
	rq.isCut = true
	written, err := r.deps.Merger.Write(ctx, &rq.Request, turn)
	if err != nil {
		return Answer{}, err
	}
	if rq.Scan.HasContent() {
		rq.noteDecoded(rq.Scan.Counts)
	}
	if fsm.PathOf(rq.Source.Name) != "" {
		rq.seen.NoteWritten(rq.Scan.Counts)
	}
	if written.IsNew && !rq.From.NeverCurrent {
		var room [64]tracker.Scrape // enough for a usual request, which then allocates nothing here
		rq.seen.NoteDelivered(turn.Epoch(), rq.Scan.Counts, rq.readScrapes(room[:], (*wire.Series).IsUp), rq.Host)
		rq.seen.NoteReplicaValues(&rq.Scan.Request, rq.Labels)
	}
	if err := r.deps.Counters.AddBeforeResponse(ctx, &rq.Request, written.Unwritten); err != nil {
		return Answer{}, err
	}
	a := Answer{Outcome: Accepted, Written: newWrittenCounts(rq.Scan.Counts)}
	if rejected := written.Unwritten.Rejections; len(rejected) > 0 {
		a.Outcome, a.Reason = rq.outcomeOfBadSeries(rejected, len(rq.Scan.Series))
	}
	if a.Outcome == Rejected && rq.Scan.Counts.Samples() == 0 {
		r.deps.Denied(rq.From)
	}
	return a, nil
}

// Hundreds of small servers send a small request every few seconds, each at another moment. Its round of replication,
// its fsync and its delivery then cost far more than its samples. Requests that continue together share these.
const (
	gatherInterval = 100 * time.Millisecond
	gatherSources  = 100
	gatherBytesMax = 32 << 10
)

// awaitOthers delays a small request until the next beat, if there are many sources. A source that catches up does not
// pause between its requests, and never waits. Nor does a relay, whose requests may follow each other in one queue.
func awaitOthers(rq *Request) {
	isFromServer := rq.From.Sender == "Prometheus" && !rq.isPart
	if isFromServer && len(rq.Body) <= gatherBytesMax && rq.seen.IsOneOfMany(gatherSources) {
		time.Sleep(periodic.Until(gatherInterval))
	}
}

// HeaderPair represents VictoriaMetrics' two tenant headers in the replicated state. Such tenants are named
// ACCOUNT:PROJECT.
const HeaderPair = "Accountid:Projectid"

// TenantState knows the headers in which the destinations get a tenant.
type TenantState interface {
	TenantHeaders(tenant string) []string
}

// commitTenantHeaders records the request's tenant headers in the state if they are new. It must run before any of the
// request's samples is accepted. The destinations send the tenant to the storage in the same headers.
func (r *Router) commitTenantHeaders(ctx context.Context, rq *Request) error {
	state, tenant := r.deps.State, rq.From.Group.Tenant
	isMissing := func(header string) bool { return !slices.Contains(state.TenantHeaders(tenant), header) }
	for range rq.TenantHeaders { // check again after each command: the first one for a new tenant removes its default header
		i := slices.IndexFunc(rq.TenantHeaders, isMissing)
		if i < 0 {
			break
		}
		err := commit.Command(ctx, r.deps.Log, &fsm.TenantOp{Tenant: tenant, Header: rq.TenantHeaders[i], Time: r.deps.Now().UnixMilli()})
		if err != nil {
			return fmt.Errorf("the header of the tenant is not committed, try again: %w", err)
		}
	}
	return nil
}
