package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"time"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
)

const (
	adminPrefix = "/v1/"
	// adminTimeout bounds an admin command. Joining has joinTimeout, because it waits until the new node has caught up.
	adminTimeout = 30 * time.Second
	joinTimeout  = 10 * time.Minute
	// adminBodyMax bounds the JSON of a command.
	adminBodyMax = 64 << 10
	// forwardedHeader marks a command that another node has forwarded. Such a command is not forwarded again: a node that does not lead any
	// more answers with an error.
	forwardedHeader = "X-Highlander-Forwarded"
)

// adminHandler carries out the admin commands. A follower forwards commands that change the replicated state to the leader.
type adminHandler struct {
	*core
	reporter *reporter
	history  *history
}

func (h *adminHandler) routes() *http.ServeMux {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/status", h.reporter.serveStatus)
	mux.HandleFunc("GET /v1/config", h.serveConfig)
	mux.HandleFunc("GET "+historyPath, func(w http.ResponseWriter, _ *http.Request) { respond(w, http.StatusOK, h.history.read()) })
	mux.HandleFunc("POST /v1/cluster/join", commandHandler(h, withTimeout(joinTimeout, h.join)))
	mux.HandleFunc("POST /v1/cluster/leave", commandHandler(h, withTimeout(adminTimeout, func(ctx context.Context, _ ClusterChange) error {
		return h.node.Leave(ctx)
	})))
	mux.HandleFunc("POST /v1/cluster/remove", commandHandler(h, withTimeout(adminTimeout, h.removeNode)))
	mux.HandleFunc("POST /v1/cluster/transfer-leadership", commandHandler(h, withTimeout(adminTimeout, func(ctx context.Context, a ClusterChange) error {
		return h.node.TransferLeadership(ctx, a.Node)
	})))
	mux.Handle("POST /v1/source", h.forwardToLeader(commandHandler(h, withTimeout(2*adminTimeout, h.changeSource))))
	mux.Handle("POST /v1/destination", h.forwardToLeader(commandHandler(h, h.changeDestination)))
	mux.HandleFunc("GET /v1/dead-letters", h.serveDeadLetters)
	mux.HandleFunc("GET /v1/dead-letters/{id}", h.serveDeadLetter)
	mux.Handle("POST /v1/dead-letter", h.forwardToLeader(commandHandler(h, h.changeDeadLetters)))
	return mux
}

// forwardToLeader serves a request with next if this node leads. Otherwise it forwards the request to the leader.
func (h *adminHandler) forwardToLeader(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if h.node.IsLeader() {
			next.ServeHTTP(w, r)
			return
		}
		leader, known := h.node.Leader()
		if !known || r.Header.Get(forwardedHeader) != "" {
			respondError(w, errNoLeader)
			return
		}
		proxy := &httputil.ReverseProxy{
			Rewrite: func(p *httputil.ProxyRequest) {
				p.SetURL(&url.URL{Scheme: "http", Host: leader.Name})
				p.Out.Header.Set(forwardedHeader, h.dir.Identity().Name)
			},
			Transport: h.node.RoundTripper(leader.UUID),
			ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
				respondError(w, fmt.Errorf("%w: leader %s: %w", errUnavailable, leader.Name, err))
			},
		}
		proxy.ServeHTTP(w, r)
	})
}

// Kinds of errors of admin commands. adminStatus maps them to HTTP statuses.
var (
	errBadInput    = errors.New("bad input")
	errUnavailable = errors.New("not possible at the moment")
	errNoLeader    = fmt.Errorf("%w: the cluster has no leader; `highlander cluster status` shows which nodes are reachable", errUnavailable)
)

func adminStatus(err error) int {
	switch {
	case errors.Is(err, errBadInput):
		return http.StatusBadRequest
	case errors.Is(err, fsm.ErrUnknown), errors.Is(err, cluster.ErrUnknownNode):
		return http.StatusNotFound
	case errors.Is(err, errUnavailable), errors.Is(err, cluster.ErrNotLeader), errors.Is(err, cluster.ErrUncertain),
		errors.Is(err, context.DeadlineExceeded):
		return http.StatusServiceUnavailable
	}
	return http.StatusConflict
}

func respondError(w http.ResponseWriter, err error) {
	respond(w, adminStatus(err), map[string]string{"error": err.Error()})
}

// commandHandler serves one admin command whose arguments come as a JSON object, and logs the command.
func commandHandler[T, R any](h *adminHandler, run func(ctx context.Context, arguments T) (R, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var arguments T
		decoder := json.NewDecoder(http.MaxBytesReader(w, r.Body, adminBodyMax))
		decoder.DisallowUnknownFields()
		if err := decoder.Decode(&arguments); err != nil && !errors.Is(err, io.EOF) {
			respondError(w, fmt.Errorf("%w: %w", errBadInput, err))
			return
		}
		result, err := run(r.Context(), arguments)
		if err != nil {
			respondError(w, err)
			return
		}
		h.logger.Info("an operator's command was carried out", "command", strings.TrimPrefix(r.URL.Path, adminPrefix),
			"arguments", fmt.Sprintf("%+v", arguments), "result", fmt.Sprintf("%+v", result))
		respond(w, http.StatusOK, result)
	}
}

// ClusterChange has the arguments of a command about the nodes: Address for join, Node for remove and transfer-leadership, none for leave.
type ClusterChange struct {
	Address string `json:"address,omitempty"` // address of another node's cluster port
	Node    string `json:"node,omitempty"`    // name or UUID of the node
	Force   bool   `json:"force,omitempty"`   // remove the node although it still answers
}

// SourceChange has the arguments of a command about a group or one of its sources.
type SourceChange struct {
	Op     string `json:"op"` // pin, unpin, promote, weight or forget
	Tenant string `json:"tenant"`
	Group  string `json:"group"`
	Source string `json:"source"`
	Weight uint64 `json:"weight"`
}

// DestinationChange has the arguments of a command about a destination.
type DestinationChange struct {
	Op   string `json:"op"` // pause, resume, skip or forget
	Name string `json:"name"`
	To   uint64 `json:"to,omitempty"` // index of the last entry to skip; 0: the whole backlog
}

// withTimeout makes a function for commandHandler from a command without a result. It bounds the time of the command, and answers an empty
// object.
func withTimeout[T any](limit time.Duration, run func(ctx context.Context, arguments T) error) func(context.Context, T) (struct{}, error) {
	return func(ctx context.Context, arguments T) (struct{}, error) {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		return struct{}{}, run(ctx, arguments)
	}
}

func (h *adminHandler) join(ctx context.Context, a ClusterChange) error {
	if a.Address == "" {
		return fmt.Errorf("%w: address: expected HOST:PORT of a node's cluster port", errBadInput)
	}
	return h.node.Join(ctx, a.Address)
}

func (h *adminHandler) removeNode(ctx context.Context, a ClusterChange) error {
	if a.Node == "" {
		return fmt.Errorf("%w: node: expected a node's name or UUID", errBadInput)
	}
	return h.node.Remove(ctx, a.Node, a.Force)
}

func (h *adminHandler) changeSource(ctx context.Context, a SourceChange) error {
	switch a.Op {
	case "pin", "unpin", "promote", "weight", "forget":
	default:
		return fmt.Errorf("%w: op %q: expected pin, unpin, promote, weight or forget", errBadInput, a.Op)
	}
	id := fsm.GroupID{Tenant: a.Tenant, Name: a.Group}
	if err := h.ingest.AddSourceToState(ctx, id, a.Source); err != nil {
		return err
	}
	if a.Op == "forget" {
		g, _ := h.state.Group(id)
		if err := h.ingest.ForgetSource(ctx, id, a.Source); err != nil {
			return err
		}
		if g.FindSource(a.Source) != nil && !g.HasOtherSources(a.Source) {
			a.Op = fsm.OpForgetGroup
		}
	}
	if err := h.commit(ctx, &fsm.SourceOp{Op: a.Op, Group: id, Source: a.Source, Weight: a.Weight, Time: h.options.Now().UnixMilli()}); err != nil {
		return err
	}
	if a.Op == "pin" || a.Op == "promote" {
		return h.awaitCurrent(ctx, id, a.Source)
	}
	return nil
}

// switchoverTimeout is how long pin and promote wait until the source is current. That normally takes one tick of the leader and two
// entries of the log.
const switchoverTimeout = adminTimeout / 2

// awaitCurrent waits until the source is current. The commands pin and promote only record what the operator wants. The leader makes the
// switchover at its next tick.
func (h *adminHandler) awaitCurrent(ctx context.Context, id fsm.GroupID, source string) error {
	ctx, cancel := context.WithTimeout(ctx, switchoverTimeout)
	defer cancel()
	for {
		changed := h.state.Changed()
		if current, _, _ := h.state.Current(id); current == source {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("%w: the command is recorded, but %s is not current yet", errUnavailable, source)
		}
	}
}

// Effect has the numbers of samples and dead letters that an admin command has dropped, or sends again.
type Effect struct {
	Samples uint64 `json:"samples"`
	Letters int    `json:"dead_letters,omitempty"`
}

func (h *adminHandler) changeDestination(ctx context.Context, a DestinationChange) (effect Effect, err error) {
	before, known := h.state.Destination(a.Name)
	if !known {
		var names []string
		for _, destination := range h.state.Destinations() {
			names = append(names, destination.Name)
		}
		return effect, fmt.Errorf("%w destination %q: want one of: %s", fsm.ErrUnknown, a.Name, strings.Join(names, ", "))
	}
	switch a.Op {
	case "skip":
		err := h.egress.Skip(ctx, a.Name, a.To)
		after, _ := h.state.Destination(a.Name)
		return Effect{Samples: after.Dropped[egress.DroppedSkipped] - before.Dropped[egress.DroppedSkipped]}, err
	case "pause", "resume":
	case "forget":
		if h.egress.Configured(a.Name) {
			return effect, fmt.Errorf("destination %s is in the configuration of the leader: remove it from the file of every node, and reload first", a.Name)
		}
		effect.Samples = before.Backlog.Samples + before.DeadLetter
	default:
		return effect, fmt.Errorf("%w: op %q: expected pause, resume, skip or forget", errBadInput, a.Op)
	}
	return effect, h.commit(ctx, &fsm.DestinationOp{Op: a.Op, Name: a.Name, Time: h.options.Now().UnixMilli()})
}

// ConfigInForce is the configuration that a node runs with, for `highlander config show`.
type ConfigInForce struct {
	File    string   `json:"file"`               // path of the file; empty if the node runs without one
	YAML    string   `json:"yaml"`               // the configuration without secrets
	ByFlags []string `json:"by_flags,omitempty"` // names of the destinations from --remote-write.url
}

func (h *adminHandler) serveConfig(w http.ResponseWriter, _ *http.Request) {
	text, err := h.Config().Marshal()
	if err != nil {
		respondError(w, err)
		return
	}
	inForce := ConfigInForce{YAML: string(text), File: h.options.ConfigFile}
	for _, r := range h.Config().RemoteWrite {
		if r.Positional {
			inForce.ByFlags = append(inForce.ByFlags, r.Name)
		}
	}
	respond(w, http.StatusOK, inForce)
}
