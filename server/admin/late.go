package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/internal/periodic"
)

func (h *adminHandler) addLateRoutes(mux *http.ServeMux) {
	mux.Handle("GET "+api.LatePath, h.forwardToLeader(http.HandlerFunc(h.serveLateStatus)))
	mux.Handle("POST "+api.LatePath, h.forwardToLeader(http.HandlerFunc(h.serveLateWrite)))
	mux.Handle("GET "+api.CentralBacklogPath, h.forwardToLeader(http.HandlerFunc(h.serveCentralBacklog)))
	mux.Handle("POST "+api.LeasePath, h.forwardToLeader(routineHandler(h.changeLease)))
	mux.Handle("POST "+api.LateCheckPath, h.forwardToLeader(commandHandler(h, h.checkLate)))
}

// settingsOf returns a destination of this node's configuration, or nil.
func (h *adminHandler) settingsOf(name string) *config.RemoteWrite {
	list := h.deps.Config().RemoteWrite
	for i := range list {
		if list[i].Name == name {
			return &list[i]
		}
	}
	return nil
}

// serveLateStatus tells a client such as refill whether the cluster accepts late samples, and describes each
// destination.
func (h *adminHandler) serveLateStatus(w http.ResponseWriter, _ *http.Request) {
	if !h.deps.Ingest.Leads() { // until then the state may lack the late batches that the last leader has accepted
		respondError(w, api.ErrNoLeader)
		return
	}
	status := api.LateStatus{Destinations: []api.LateDestination{}}
	for _, delivery := range h.deps.Egress.Status() {
		described, err := h.describeLate(&delivery)
		if err != nil {
			respondError(w, err)
			return
		}
		status.Destinations = append(status.Destinations, described)
	}
	api.Respond(w, http.StatusOK, status)
}

// describeLate returns what a sender of late samples must know about a destination: how many are still waiting, why
// delivery is stuck, and the settings that decide which samples reach the storage. The settings are omitted if the
// leader's configuration does not have the destination.
func (h *adminHandler) describeLate(delivery *egress.Status) (api.LateDestination, error) {
	d, _ := h.deps.State.Destination(delivery.Name)
	late := api.LateDestination{
		Name: delivery.Name, WaitingSamples: d.Tenants[fsm.LateLane].Backlog.Samples, HeldSamples: d.Held().Samples,
		Paused: d.Paused,
	}
	if delivery.State != egress.Up {
		late.Error = delivery.Error
	}
	settings := h.settingsOf(delivery.Name)
	if settings == nil {
		return late, nil
	}
	late.AgeLimitSeconds = time.Duration(settings.QueueConfig.SampleAgeLimit).Seconds()
	late.NativeHistograms = settings.SendsNativeHistograms()
	if window := settings.OutOfOrderTimeWindow; window != nil {
		late.WindowSeconds = new(time.Duration(*window).Seconds())
	}
	if len(settings.WriteRelabelConfigs) == 0 {
		return late, nil
	}
	rules, err := yaml.Marshal(settings.WriteRelabelConfigs)
	late.WriteRelabelConfigs = string(rules)
	return late, err
}

// serveLateWrite handles one request with late samples. After a temporary error, it asks the client to retry.
func (h *adminHandler) serveLateWrite(w http.ResponseWriter, r *http.Request) {
	result, err := h.writeLate(w, r)
	if errors.Is(err, api.ErrUnavailable) {
		w.Header().Set("Retry-After", "1")
	}
	if err != nil {
		respondError(w, err)
		return
	}
	api.Respond(w, http.StatusOK, api.LateResult(result))
}

// writeLate writes a request's late samples to the log, if there is room and the group's lease allows this run to
// write. The parameter leased says that the run believes it holds the lease. If the write fails for a reason other than
// an unknown name, a lost lease or an invalid body, the error is api.ErrUnavailable, so that the client retries.
func (h *adminHandler) writeLate(w http.ResponseWriter, r *http.Request) (result ingest.LateResult, err error) {
	query := r.URL.Query()
	late := ingest.LateRequest{
		Group:       fsm.GroupID{Tenant: query.Get("tenant"), Name: query.Get("group")},
		Destination: query.Get("destination"), Run: query.Get("run"), Header: r.Header,
	}
	// Read the body before any other check. Otherwise a client that is still sending would see a broken connection
	// instead of the response.
	if late.Body, err = io.ReadAll(http.MaxBytesReader(w, r.Body, api.LateBodyMax)); err != nil {
		return result, fmt.Errorf("%w: expected a body of at most %d bytes: %w", api.ErrBadInput, api.LateBodyMax, err)
	}
	if err := h.admitLate(&late); err != nil {
		return result, err
	}
	err = h.deps.Leases.Admit(late.Group, late.Run, query.Get("leased") == "true", func() (err error) {
		result, err = h.deps.Ingest.WriteLate(r.Context(), late)
		return err
	})
	switch {
	case err == nil, errors.Is(err, fsm.ErrUnknown), errors.Is(err, ErrNotHeld):
		return result, err
	case errors.Is(err, fsm.ErrInvalid):
		return result, fmt.Errorf("%w: %s", api.ErrBadInput, strings.TrimPrefix(err.Error(), fsm.ErrInvalid.Error()+": "))
	}
	return result, fmt.Errorf("%w: %w", api.ErrUnavailable, err)
}

// admitLate returns an error if a request with late samples is incomplete, names an unknown destination or group, or
// cannot be written now: this node does not lead, or there is no room.
func (h *adminHandler) admitLate(late *ingest.LateRequest) error {
	if late.Destination == "" || late.Group.Name == "" || late.Run == "" {
		return fmt.Errorf("%w: expected the parameters destination, group and run", api.ErrBadInput)
	}
	if !h.deps.Ingest.Leads() {
		return api.ErrNoLeader
	}
	d, err := h.findDestination(late.Destination)
	if err != nil {
		return err
	}
	if _, isKnown := h.deps.State.Group(late.Group); !isKnown {
		return h.explainUnknownGroup(late.Group)
	}
	if why := h.lateRoomAt(&d, late.Group).whyFull(); why != "" {
		return fmt.Errorf("%w: %s", api.ErrUnavailable, why)
	}
	return nil
}

// explainUnknownGroup returns the error for a group that is not in the state. It lists some of the known groups, so
// that the operator can spot a wrong name or tenant.
func (h *adminHandler) explainUnknownGroup(id fsm.GroupID) error {
	const shown = 20
	name := func(id fsm.GroupID) string { return fmt.Sprintf("%q of tenant %q", id.Name, id.Tenant) }
	var names []string
	for _, g := range h.deps.State.Groups() {
		names = append(names, name(g.ID))
	}
	if len(names) == 0 {
		return fmt.Errorf("%w group %s: no source has written yet", fsm.ErrUnknown, name(id))
	}
	if len(names) > shown {
		names = append(slices.Clip(names[:shown]), "and others")
	}
	return fmt.Errorf("%w group %s: want one of: %s", fsm.ErrUnknown, name(id), strings.Join(names, ", "))
}

// checkLate probes whether a destination's storage accepts a sample as old as a.OldestAt, so that a client can find out
// before it sends late samples. A failed probe is not an error: its verdict is api.LateUnknown.
func (h *adminHandler) checkLate(ctx context.Context, a api.LateCheck) (api.LateCheckResult, error) {
	if a.OldestAt.IsZero() || a.OldestAt.After(h.deps.Now()) {
		return api.LateCheckResult{}, fmt.Errorf("%w: oldest_at: expected a time in the past", api.ErrBadInput)
	}
	if _, err := h.findDestination(a.Destination); err != nil {
		return api.LateCheckResult{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	found, err := h.deps.Egress.CheckLate(ctx, a.Destination, a.Tenant, a.OldestAt)
	age := humanize.Duration(h.deps.Now().Sub(a.OldestAt))
	result := api.LateCheckResult{
		Verdict: api.LateAccepted, Detail: fmt.Sprintf("%s accepts a late sample that is %s old", a.Destination, age),
	}
	switch {
	case err != nil:
		result.Verdict = api.LateUnknown
		result.Detail = fmt.Sprintf("the out-of-order window of %s cannot be checked: %v", a.Destination, err)
	case found.Refusal != "":
		result.Verdict = api.LateRefused
		result.Detail = fmt.Sprintf("%s refuses a late sample that is %s old (%s). Give the storage a longer window: "+
			"out_of_order_time_window in Prometheus, Mimir and Cortex, --tsdb.out-of-order.time-window in Thanos",
			a.Destination, age, found.Refusal)
	case found.ConfirmsAnyAge:
		result.Verdict = api.LateUnconfirmed
		result.Detail = fmt.Sprintf("%s acknowledges samples of any age, so only a query shows whether it has stored them",
			a.Destination)
	}
	return result, nil
}

// Late samples can wait at their client, but live samples cannot, so late samples may use only part of the log. Their
// backlog is also kept short, because the log must retain all live samples that were written after them.
const (
	lateLogShare     = 2 // the backlogs may fill the log, or max_backlog_bytes, divided by this number
	lateBacklogShare = 8 // the late samples of one destination may fill the log divided by this number
	lateBacklogMax   = 64 << 20
)

// lateRoom has the figures that decide whether late samples for a destination are accepted now. All sizes are in bytes.
type lateRoom struct {
	destination  string
	logLimit     uint64
	logNeeded    uint64 // by the backlogs of all destinations
	backlog      uint64
	backlogLimit uint64 // 0: none
	lateBacklog  uint64
	isGroupApart bool // the group's live samples wait in a lane of their own
}

// lateRoomAt collects the sizes that decide whether late samples of a group are accepted for d: the log's limit and how
// much of it all backlogs need, d's backlog and its max_backlog_bytes, and the late samples that already wait for d. A
// running replay does not count towards d's backlog. isGroupApart is set if the group has fallen behind at d, so that
// its live samples wait in a lane.
func (h *adminHandler) lateRoomAt(d *fsm.Destination, id fsm.GroupID) lateRoom {
	limit, _ := h.deps.Reporter.LogLimit()
	room := lateRoom{
		destination: d.Name, logLimit: uint64(limit),
		backlog: d.WithoutReplay().Backlog.Bytes, lateBacklog: d.Tenants[fsm.LateLane].Backlog.Bytes,
	}
	room.isGroupApart = d.LaneOf(id).IsIsolated()
	for _, bytes := range h.deps.State.LogUsage() {
		room.logNeeded += bytes
	}
	if settings := h.settingsOf(d.Name); settings != nil {
		room.backlogLimit = uint64(settings.MaxBacklogBytes)
	}
	return room
}

// whyFull returns why there is no room for late samples, or an empty string if there is room. A client can send late
// samples again later, so they are refused long before the log or a backlog is full. They are also refused while the
// group's live samples are behind in a lane (isGroupApart).
func (r lateRoom) whyFull() string {
	switch {
	case r.logNeeded >= r.logLimit/lateLogShare:
		return "backlogs fill half of the log, and the rest is reserved for live samples"
	case r.backlogLimit > 0 && r.backlog >= r.backlogLimit/lateLogShare:
		return fmt.Sprintf("the backlog of %s is at half of its max_backlog_bytes, and the rest is reserved for live samples",
			r.destination)
	case r.lateBacklog >= min(r.logLimit/lateBacklogShare, lateBacklogMax):
		return fmt.Sprintf("earlier late samples are still waiting for delivery to %s", r.destination)
	case r.isGroupApart: // late samples would wait for that lane and block those of all other groups
		return fmt.Sprintf("%s is behind with the live samples of this group", r.destination)
	}
	return ""
}

// centralTimeout allows for a slow link, and for the central highlander's search of its log.
const centralTimeout = 15 * time.Second

// serveCentralBacklog asks a destination on behalf of verify and refill, which do not have its credentials.
func (h *adminHandler) serveCentralBacklog(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	d, err := h.findDestination(query.Get("destination"))
	if err == nil && !h.deps.Ingest.Leads() {
		err = api.ErrNoLeader
	}
	if err != nil {
		respondError(w, err)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), centralTimeout)
	defer cancel()
	periods := h.deps.Egress.CentralBacklog(ctx, d.Name, query.Get("tenant"))
	api.Respond(w, http.StatusOK, api.CentralBacklog{Periods: periods})
}

// changeLease takes, renews or releases the lease of a refill run. If another run holds one of the groups, the error is
// api.ErrUnavailable, so that the client waits and tries again.
func (h *adminHandler) changeLease(ctx context.Context, a api.LeaseChange) error {
	if !h.deps.Ingest.Leads() {
		return api.ErrNoLeader
	}
	switch a.Op {
	case api.LeaseTake:
		err := h.deps.Leases.Take(ctx, a.Run, a.Groups)
		if errors.Is(err, fsm.ErrInUse) {
			return fmt.Errorf("%w: %w", api.ErrUnavailable, err)
		}
		return err
	case api.LeaseRenew:
		h.deps.Leases.Renew(a.Run)
		return nil
	case api.LeaseRelease:
		return h.deps.Leases.Release(ctx, a.Run)
	}
	return fmt.Errorf("%w: op %q: expected take, renew or release", api.ErrBadInput, a.Op)
}

// ErrNotHeld means that a run has no lease, or has lost it. The result of its comparison may be out of date.
var ErrNotHeld = errors.New("this refill does not hold the lease on its groups, and another one may have written to them: run it again")

// LeaseKeeper ensures, on the leader, that only one refill at a time writes to a group. The replicated state records
// who holds each lease. The keeper admits only the holder's batches, and releases a lease that is no longer renewed.
type LeaseKeeper struct {
	Holders func() map[fsm.GroupID]string
	Commit  func(context.Context, *fsm.LeaseOp) error
	Now     func() time.Time

	// order ensures that a batch admitted under a lease is written to the log before any command that changes the
	// lease.
	order sync.RWMutex

	mu    sync.Mutex
	heard map[string]time.Time // by run, the first tick since its last renewal
}

// Take gives a run the lease on all these groups, or returns fsm.ErrInUse if another run holds one of them. With no
// groups, it releases the run's lease.
func (k *LeaseKeeper) Take(ctx context.Context, run string, groups []fsm.GroupID) error {
	holders := k.Holders()
	for _, id := range groups {
		if holders[id] != "" && holders[id] != run { // a waiting run must not fill the log or delay the holder
			return fmt.Errorf("group %q is %w by another refill", id.Name, fsm.ErrInUse)
		}
	}
	k.order.Lock()
	defer k.order.Unlock()
	return k.Commit(ctx, &fsm.LeaseOp{Run: run, Groups: groups, Time: k.Now().UnixMilli()})
}

// Release ends the lease of a run, if it has one.
func (k *LeaseKeeper) Release(ctx context.Context, run string) error { return k.Take(ctx, run, nil) }

// Renew records that a holder is alive. It deletes the time from which the holder's term is measured, so the term
// starts again at the next tick. A renewal is not written to the log.
func (k *LeaseKeeper) Renew(run string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.heard, run)
}

// Admit calls write if the run may write to the group, and returns ErrNotHeld otherwise. A run that claims no lease,
// such as that of a script, may write while nobody holds the group's lease.
func (k *LeaseKeeper) Admit(group fsm.GroupID, run string, claimsLease bool, write func() error) error {
	k.order.RLock()
	defer k.order.RUnlock()
	holder := k.Holders()[group]
	if holder != run && (claimsLease || holder != "") {
		return ErrNotHeld
	}
	return write()
}

// RunOnLeader releases expired leases until ctx is done. A new leader gives each holder a full api.LeaseTerm.
func (k *LeaseKeeper) RunOnLeader(ctx context.Context) error {
	k.mu.Lock()
	clear(k.heard)
	k.mu.Unlock()
	for range periodic.Ticks(ctx, time.Second) {
		for _, run := range k.findExpired() {
			_ = k.Release(ctx, run) // after a failure it is still expired at the next tick
		}
	}
	return nil
}

// findExpired returns the holders that have not renewed their lease for api.LeaseTerm. It starts the term of each
// holder that is new or has renewed since the last call, and forgets the runs that no longer hold a lease.
func (k *LeaseKeeper) findExpired() (runs []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now, heard := k.Now(), map[string]time.Time{}
	for _, run := range k.Holders() {
		heard[run] = cmp.Or(k.heard[run], now)
	}
	k.heard = heard
	for run, at := range heard {
		if now.Sub(at) >= api.LeaseTerm {
			runs = append(runs, run)
		}
	}
	return runs
}
