package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/internal/humanize"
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
	status := api.LateStatus{Destinations: []api.LateDestination{}, HasLeases: true}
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
