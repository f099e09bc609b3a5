// Package admin serves the admin API, which the command line, verify and refill use. A follower forwards the commands
// that change the replicated state to the leader. The leader also accepts a refill's late samples here. They may use
// only the space that is not needed for live samples, which arrive from a source in the usual way.
package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/api/proof"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/server/admission"
	"github.com/highlander-io/highlander/server/problems"
	"github.com/highlander-io/highlander/server/status"
	"github.com/highlander-io/highlander/server/uptime"
)

const (
	// Prefix begins the path of every admin command.
	Prefix = "/v1/"
	// Timeout bounds an admin command. Joining has joinTimeout, because it waits until the new node has caught up.
	Timeout     = 30 * time.Second
	joinTimeout = 10 * time.Minute
	// adminBodyMax bounds the JSON of a command.
	adminBodyMax = 64 << 10
	// forwardedHeader marks a command that another node has forwarded. Such a command is not forwarded again: a node that does not lead any
	// more answers with an error.
	forwardedHeader = "X-Highlander-Forwarded"
)

// Deps is what the handler needs of the node.
type Deps struct {
	Config     func() *config.Config // returns the configuration in force
	ConfigFile string                // empty if the node runs without a file
	ExpandsEnv bool                  // the node replaces variables in that file
	Identity   func() cluster.Identity
	Node       *cluster.Node
	State      *fsm.FSM
	Ingest     *ingest.Handler
	Egress     *egress.Egress
	Reporter   *status.Reporter
	Leases     *LeaseKeeper
	// Commit writes a command to the log. It returns the error with which the FSM refused it, if it did.
	Commit func(ctx context.Context, command any) error
	Proofs proof.Keeper
	Now    func() time.Time
	Logger *slog.Logger
}

type adminHandler struct{ deps Deps }

// New returns the handler of the admin commands. All its paths begin with Prefix.
func New(deps Deps) *http.ServeMux { return (&adminHandler{deps}).routes() }

func (h *adminHandler) routes() *http.ServeMux {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/status", h.deps.Reporter.ServeStatus)
	mux.HandleFunc("GET /v1/top", h.deps.Reporter.Meter.ServeTop)
	mux.Handle("GET /v1/destination/history", uptime.Handler(h.deps.State, h.deps.Now))
	mux.HandleFunc("GET /v1/config", h.serveConfig)
	mux.HandleFunc("GET "+status.HistoryPath, func(w http.ResponseWriter, _ *http.Request) {
		api.Respond(w, http.StatusOK, h.deps.Reporter.Past())
	})
	mux.HandleFunc("POST /v1/cluster/join", commandHandler(h, h.join))
	mux.HandleFunc("POST /v1/cluster/leave", commandHandler(h, withTimeout(Timeout, func(ctx context.Context, _ api.ClusterChange) error {
		return h.deps.Node.Leave(ctx)
	})))
	mux.HandleFunc("POST /v1/cluster/remove", commandHandler(h, withTimeout(Timeout, h.removeNode)))
	mux.HandleFunc("POST /v1/cluster/transfer-leadership", commandHandler(h, h.transferLeadership))
	mux.Handle("POST "+api.OKToStopPath, commandHandler(h, h.checkStop))
	mux.Handle("POST /v1/source", h.forwardToLeader(commandHandler(h, h.changeSourceAndWarn)))
	mux.HandleFunc("GET /v1/source/history", h.serveSourceHistory)
	mux.Handle("POST /v1/destination", h.forwardToLeader(commandHandler(h, h.changeDestination)))
	mux.Handle("POST "+api.ReplayPath, h.forwardToLeader(commandHandler(h, h.changeReplay)))
	mux.HandleFunc("GET "+api.GapsPath, h.deps.Reporter.ServeGaps)
	mux.Handle("POST "+api.GapPath, h.forwardToLeader(commandHandler(h, h.changeGaps)))
	mux.Handle("POST "+api.VerifyRunPath, h.forwardToLeader(routineHandler(h.recordVerifyRun)))
	mux.Handle("POST "+api.FindingsPath, h.forwardToLeader(commandHandler(h, h.acknowledgeFindings)))
	h.addLateRoutes(mux)
	mux.HandleFunc("GET /v1/dead-letters", h.serveDeadLetters)
	mux.HandleFunc("GET /v1/dead-letters/{id}", h.serveDeadLetter)
	mux.HandleFunc("GET /v1/dead-letters/{id}/body", h.serveDeadLetterBody)
	mux.Handle("POST /v1/dead-letter", h.forwardToLeader(commandHandler(h, h.changeDeadLetters)))
	return mux
}

// forwardToLeader serves a request with next if this node leads. Otherwise it forwards the request to the leader. After
// a forwarded command has succeeded, it waits briefly until this node has applied it, so that the operator's next query
// shows the result. The routes for late samples skip that wait.
func (h *adminHandler) forwardToLeader(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if h.deps.Node.IsLeader() {
			next.ServeHTTP(w, r)
			return
		}
		leader, known := h.deps.Node.Leader()
		if !known || r.Header.Get(forwardedHeader) != "" {
			respondError(w, api.ErrNoLeader)
			return
		}
		proxy := &httputil.ReverseProxy{
			Rewrite: func(p *httputil.ProxyRequest) {
				p.SetURL(&url.URL{Scheme: "http", Host: leader.Name})
				p.Out.Header.Set(forwardedHeader, h.deps.Identity().Name)
			},
			Transport: h.deps.Node.RoundTripper(leader.UUID),
			ModifyResponse: func(response *http.Response) error {
				isCommand := !strings.HasPrefix(r.URL.Path, api.LatePath)
				if isCommand && response.StatusCode == http.StatusOK {
					h.catchUpWith(r.Context(), leader.Name, h.deps.Node.RoundTripper(leader.UUID))
				}
				return nil
			},
			ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
				respondError(w, fmt.Errorf("%w: leader %s: %w", api.ErrUnavailable, leader.Name, err))
			},
		}
		proxy.ServeHTTP(w, r)
	})
}

// adminStatus returns the HTTP status for the error of a command. An error that is not listed means that the command is
// well-formed, but not possible in the present state.
func adminStatus(err error) int {
	switch {
	case errors.Is(err, api.ErrBadInput):
		return http.StatusBadRequest
	case errors.Is(err, fsm.ErrUnknown), errors.Is(err, cluster.ErrUnknownNode):
		return http.StatusNotFound
	case errors.Is(err, api.ErrUnavailable), errors.Is(err, cluster.ErrNotLeader), errors.Is(err, cluster.ErrUncertain),
		errors.Is(err, context.DeadlineExceeded):
		return http.StatusServiceUnavailable
	}
	return http.StatusConflict
}

func respondError(w http.ResponseWriter, err error) {
	api.Respond(w, adminStatus(err), map[string]string{"error": err.Error()})
}

// commandHandler serves one admin command whose arguments come as a JSON object, and logs the command.
func commandHandler[T, R any](h *adminHandler, run func(ctx context.Context, arguments T) (R, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var arguments T
		decoder := json.NewDecoder(http.MaxBytesReader(w, r.Body, adminBodyMax))
		decoder.DisallowUnknownFields()
		if err := decoder.Decode(&arguments); err != nil && !errors.Is(err, io.EOF) {
			respondError(w, fmt.Errorf("%w: %w", api.ErrBadInput, err))
			return
		}
		result, err := run(r.Context(), arguments)
		if err != nil {
			respondError(w, err)
			return
		}
		logCommand(h.deps.Logger, r, namedFields("arguments", arguments), namedFields("result", result))
		api.Respond(w, http.StatusOK, result)
	}
}

// withTimeout adapts a command without a result for commandHandler. It limits the command's duration, and responds with
// an empty object.
func withTimeout[T any](limit time.Duration, run func(ctx context.Context, arguments T) error) func(context.Context, T) (struct{}, error) {
	return func(ctx context.Context, arguments T) (struct{}, error) {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		return struct{}{}, run(ctx, arguments)
	}
}

// join makes this node join the cluster of the node at a.Address, and waits until it has caught up.
func (h *adminHandler) join(ctx context.Context, a api.ClusterChange) (api.JoinResult, error) {
	if a.Address == "" {
		return api.JoinResult{}, fmt.Errorf("%w: address: expected HOST:PORT of a node's cluster port", api.ErrBadInput)
	}
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	before := h.deps.Identity().Cluster
	err := h.deps.Node.Join(ctx, a.Address)
	return api.JoinResult{WasMember: h.deps.Identity().Cluster == before}, err
}

func (h *adminHandler) removeNode(ctx context.Context, a api.ClusterChange) error {
	if a.Node == "" {
		return fmt.Errorf("%w: node: expected a node's name or UUID", api.ErrBadInput)
	}
	return h.deps.Node.Remove(ctx, a.Node, a.Force)
}

func (h *adminHandler) transferLeadership(ctx context.Context, a api.ClusterChange) (api.ChangeResult, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	leader, known := h.deps.Node.Leader()
	leadsAlready := known && a.Node != "" && (a.Node == leader.Name || a.Node == leader.UUID)
	return api.ChangeResult{Changed: new(!leadsAlready)}, h.deps.Node.TransferLeadership(ctx, a.Node)
}

// changeSourceAndWarn carries out a command about a source. It warns of a pin to a silent source, which stops the group.
func (h *adminHandler) changeSourceAndWarn(ctx context.Context, a api.SourceChange) (result api.SourceResult, _ error) {
	ctx, cancel := context.WithTimeout(ctx, 2*Timeout)
	defer cancel()
	group, _ := h.deps.State.Group(fsm.GroupID{Tenant: a.Tenant, Name: a.Group})
	for _, s := range h.deps.Reporter.SourceStatus(group) { // before the change: afterwards its state is current
		if a.Op == "pin" && s.Name == a.Source && (s.State == "silent" || s.IsSilent(h.deps.Now())) {
			result.Warning = problems.PinnedToSilent(group.ID, &s, h.deps.Now())
		}
	}
	result.Changed = new(!isInEffect(&group, a))
	return result, h.changeSource(ctx, a)
}

// isInEffect reports whether a group already is as a command would leave it.
func isInEffect(g *fsm.Group, a api.SourceChange) bool {
	switch a.Op {
	case fsm.OpPin:
		return g.Pinned == a.Source && g.Promoted == "" // a pin ends a promotion
	case fsm.OpUnpin:
		return g.Pinned == ""
	case fsm.OpPromote:
		return g.Promoted == a.Source
	case fsm.OpWeight:
		s := g.FindSource(a.Source)
		return s != nil && s.AdminWeight != nil && *s.AdminWeight == a.Weight
	}
	return false
}

// changeSource commits an operator's command about a source. A standby that only the leader has seen so far is added to
// the replicated state first, so that the command can name it. Forgetting the last source of a group forgets the group
// too. pin and promote return once the source is current.
func (h *adminHandler) changeSource(ctx context.Context, a api.SourceChange) error {
	switch a.Op {
	case "pin", "unpin", "promote", "weight", "forget":
	default:
		return fmt.Errorf("%w: op %q: expected pin, unpin, promote, weight or forget", api.ErrBadInput, a.Op)
	}
	id := fsm.GroupID{Tenant: a.Tenant, Name: a.Group}
	if err := h.deps.Ingest.AddSourceToState(ctx, id, a.Source); err != nil {
		return err
	}
	if err := h.checkPath(id, a); err != nil {
		return err
	}
	a.Source = fsm.JoinPath(a.Source, a.Path)
	if a.Op == "forget" {
		g, _ := h.deps.State.Group(id)
		if err := h.deps.Ingest.ForgetSource(ctx, id, a.Source); err != nil {
			return err
		}
		if len(g.SourcesNamed(a.Source)) > 0 && !g.HasOtherSources(a.Source) {
			a.Op = fsm.OpForgetGroup
		}
	}
	if err := h.deps.Commit(ctx, &fsm.SourceOp{Op: a.Op, Group: id, Source: a.Source, Weight: a.Weight, Time: h.deps.Now().UnixMilli()}); err != nil {
		return err
	}
	if a.Op == "pin" || a.Op == "promote" {
		return h.awaitCurrent(ctx, id, a.Source)
	}
	return nil
}

// checkPath validates the path that a command about a source names. It returns nil if the command names only a server.
// Only forget accepts a path, and only a known one that is not the group's current source.
func (h *adminHandler) checkPath(id fsm.GroupID, a api.SourceChange) error {
	g, _ := h.deps.State.Group(id)
	switch source := fsm.JoinPath(a.Source, a.Path); {
	case fsm.ServerOf(source) == source:
		return nil
	case a.Op != fsm.OpForget:
		return fmt.Errorf("%w: %s applies to a server, not to a path", api.ErrBadInput, a.Op)
	case g.FindSource(source) == nil:
		return fmt.Errorf("%w path %q of source %q: `highlander source list` shows the paths", fsm.ErrUnknown, a.Path, a.Source)
	case g.Current == source:
		return fmt.Errorf("%w: path %q of source %q; remove its remote_write entry first", fsm.ErrInUse, a.Path, a.Source)
	}
	return nil
}

// switchoverTimeout is how long pin and promote wait until the source is current. That normally takes one tick of the leader and two
// entries of the log.
const switchoverTimeout = Timeout / 2

// awaitCurrent waits until the source is current. The commands pin and promote only record what the operator wants. The leader makes the
// switchover at its next tick.
func (h *adminHandler) awaitCurrent(ctx context.Context, id fsm.GroupID, source string) error {
	ctx, cancel := context.WithTimeout(ctx, switchoverTimeout)
	defer cancel()
	for {
		changed := h.deps.State.Changed()
		if current, _, _ := h.deps.State.Current(id); fsm.ServerOf(current) == source {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("%w: the command is recorded, but %s is not current yet", api.ErrUnavailable, source)
		}
	}
}

// findDestination returns a destination of the replicated state, or an error that lists the valid names.
func (h *adminHandler) findDestination(name string) (fsm.Destination, error) {
	d, known := h.deps.State.Destination(name)
	if known {
		return d, nil
	}
	var names []string
	for _, destination := range h.deps.State.Destinations() {
		names = append(names, destination.Name)
	}
	return d, fmt.Errorf("%w destination %q: want one of: %s", fsm.ErrUnknown, name, strings.Join(names, ", "))
}

// changeDestination pauses, resumes or forgets a destination, or skips its backlog. The effect counts the samples that
// skip or forget has discarded. Pause, resume and forget return once delivery follows the change: after a pause, no
// request is in flight.
func (h *adminHandler) changeDestination(ctx context.Context, a api.DestinationChange) (effect api.DestinationResult, err error) {
	before, err := h.findDestination(a.Name)
	if err != nil {
		return effect, err
	}
	effect.Changed = new(true)
	switch a.Op {
	case "skip":
		err := h.deps.Egress.Skip(ctx, a.Name, a.To)
		after, _ := h.deps.State.Destination(a.Name)
		effect.Samples = after.Dropped[egress.DroppedSkipped] - before.Dropped[egress.DroppedSkipped]
		effect.Changed = new(effect.Samples > 0)
		return effect, err
	case api.OpSkipMoved:
		return effect, h.deps.Egress.SkipMoved(ctx, a.Name)
	case "pause":
		effect.Changed = new(!before.Paused)
	case "resume":
		effect.Changed = new(before.Paused)
		h.deps.Egress.EndPauses(a.Name)
	case "forget":
		if h.deps.Egress.Configured(a.Name) {
			return effect, fmt.Errorf("destination %s is in the configuration of the leader: remove it from the configuration of every node, and reload first", a.Name)
		}
		effect.Samples = before.Backlog.Samples + before.DeadLetter
	default:
		return effect, fmt.Errorf("%w: op %q: expected pause, resume, skip, skip_moved or forget", api.ErrBadInput, a.Op)
	}
	if err := h.deps.Commit(ctx, &fsm.DestinationOp{Op: a.Op, Name: a.Name, Time: h.deps.Now().UnixMilli()}); err != nil {
		return effect, err
	}
	return effect, h.deps.Egress.AwaitChanges(ctx)
}

// serveConfig responds with this node's running configuration. ByFlags names the destinations that come from
// --remote-write.url rather than from the file.
func (h *adminHandler) serveConfig(w http.ResponseWriter, _ *http.Request) {
	text, err := h.deps.Config().Marshal()
	if err != nil {
		respondError(w, err)
		return
	}
	inForce := api.ConfigInForce{YAML: string(text), File: h.deps.ConfigFile, ExpandsEnv: h.deps.ExpandsEnv}
	for _, r := range h.deps.Config().RemoteWrite {
		if r.Positional {
			inForce.ByFlags = append(inForce.ByFlags, r.Name)
		}
	}
	api.Respond(w, http.StatusOK, inForce)
}

// routineBodyMax is large enough for the findings of hundreds of groups.
const routineBodyMax = 4 << 20

// routineHandler serves a request that verify or refill sends to the leader automatically. It decodes the JSON body,
// calls run, and responds with the error or an empty object. Unlike an operator's command, the request is not logged.
func routineHandler[T api.LeaseChange | proof.Run](run func(context.Context, T) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var arguments T
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, routineBodyMax)).Decode(&arguments); err != nil {
			respondError(w, fmt.Errorf("%w: %w", api.ErrBadInput, err))
			return
		}
		if err := run(r.Context(), arguments); err != nil {
			respondError(w, err)
			return
		}
		api.Respond(w, http.StatusOK, struct{}{})
	}
}

// catchUpTimeout bounds how long the response to a command waits for a follower that is behind.
const catchUpTimeout = 2 * time.Second

// catchUpWith waits until this follower has applied everything that is now in the leader's log. A follower lists gaps
// and dead letters from its own state, so it would otherwise show the state from before the command. The command has
// already succeeded, so a failure here only ends the wait.
func (h *adminHandler) catchUpWith(ctx context.Context, leader string, transport http.RoundTripper) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	address := url.URL{Scheme: "http", Host: leader, Path: "/v1/status"}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address.String(), http.NoBody)
	if err != nil {
		return
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return
	}
	defer response.Body.Close()
	var document api.Document
	if json.NewDecoder(response.Body).Decode(&document) != nil {
		return
	}
	for {
		changed := h.deps.State.Changed()
		if h.deps.State.Applied() >= document.Storage.LastIndex {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// serveSourceHistory responds with the switchovers of one group, which the status document has too.
func (h *adminHandler) serveSourceHistory(w http.ResponseWriter, r *http.Request) {
	tenant, name := r.URL.Query().Get("tenant"), r.URL.Query().Get("group")
	for _, g := range h.deps.Reporter.Status(r.Context()).Groups {
		if g.Tenant == tenant && g.Name == name {
			api.Respond(w, http.StatusOK, g.Switchovers)
			return
		}
	}
	respondError(w, fmt.Errorf("%w group %q", fsm.ErrUnknown, name))
}

// checkStop returns an error unless the cluster can continue without a node, by default this one. It is not
// forwarded to the leader, which may be the node that is about to stop.
func (h *adminHandler) checkStop(ctx context.Context, a api.ClusterChange) (api.StopResult, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	a.Node = cmp.Or(a.Node, h.deps.Identity().Name)
	err := h.deps.Node.CheckStop(ctx, a.Node)
	nodes := h.deps.Node.Nodes()
	return api.StopResult{ClusterChange: a, IsLogFull: admission.IsFullWithout(nodes, a.Node), Witnesses: standIns(nodes, a.Node)}, err
}

// standIns returns the names of the witnesses that keep the log while the node with this name or UUID is stopped.
func standIns(nodes []cluster.NodeStatus, stopped string) (names []string) {
	for _, node := range nodes {
		if node.IsWitness() && (node.Name == stopped || node.UUID == stopped) {
			return nil
		}
		if node.IsWitness() && node.Reachable {
			names = append(names, node.Name)
		}
	}
	return names
}
