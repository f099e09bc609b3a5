package ingest

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/tracker"
	"github.com/highlander-io/highlander/internal/wire"
)

// Prometheus drops the samples of a request that gets any 4xx status. If such a request names a known source,
// the gap that follows gets the cause fsm.CauseRejected. One request per gap is enough for that. Anybody can send
// them, so a node examines only a sample of them, within limits that are separate from those of accepted writes.

// DeniedPath is the path on the leader's cluster port to which followers report the groups of denied requests.
const DeniedPath = "/v1/denied"

const (
	// deniedPerSecond limits the examined requests. A body counts once more for each deniedUnitBytes that it has when
	// it is decoded.
	deniedPerSecond = 32
	deniedUnitBytes = 128 << 10

	deniedBodyBytesMax    = 1 << 20
	deniedDecodedBytesMax = 8 << 20
	deniedSourcesMax      = 16          // in one body
	deniedTimeout         = time.Second // for reading a body, and for a report to the leader
)

// deniedSampler limits the work and the memory for the requests that the web port has denied.
type deniedSampler struct {
	limiter *rate.Limiter
	reading sync.Mutex // only one body is in memory at a time
	budget  decode.Budget
}

func newDeniedSampler() *deniedSampler {
	s := &deniedSampler{limiter: rate.NewLimiter(deniedPerSecond, deniedDecodedBytesMax/deniedUnitBytes)}
	s.budget.SetMax(2 * deniedDecodedBytesMax)
	return s
}

// ObserveDenied examines a request that is about to get a 4xx status for all its samples. It may read the body, and writes
// no response. It reports whether the request names a known source.
func (h *Handler) ObserveDenied(w http.ResponseWriter, r *http.Request) bool {
	rq := newRequest(h.options.Load())
	if mayBeProbe(r) || rq.readNames(r, h.state) != nil || !h.denied.limiter.Allow() {
		return false
	}
	identities := []wire.Identity{{}} // only the leader can decode a compact body
	if rq.From.Source == "" && !isCompact(r.Header) {
		rq.Protocol = wire.V1
		if strings.Contains(r.Header.Get("Content-Type"), protoV2) { // the rest of the header may be why it is denied
			rq.Protocol = wire.V2
		}
		identities = h.denied.readIdentities(w, r, rq)
	}
	var groups []fsm.GroupID
	for _, labels := range identities {
		if from, ok := rq.SourceFor(labels); ok && h.isKnownSource(from) {
			groups = append(groups, from.Group)
		}
	}
	if len(groups) > 0 && !h.observeDenials(groups) {
		h.reportDenials(r.Context(), groups)
	}
	return len(groups) > 0
}

// readIdentities returns the groups and sources that the labels in a body name, or nil if the body exceeds a limit.
func (s *deniedSampler) readIdentities(w http.ResponseWriter, r *http.Request, rq *request) (list []wire.Identity) {
	if r.ContentLength > deniedBodyBytesMax || !s.reading.TryLock() {
		return nil
	}
	defer s.reading.Unlock()
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(deniedTimeout)) // fails without a connection
	body, err := io.ReadAll(io.LimitReader(r.Body, deniedBodyBytesMax))
	if err != nil {
		w.Header().Set("Connection", "close") // after a failed read, net/http cancels all requests of the connection
		return nil
	}
	size, _ := wire.DecodedLen(body) // Decode reports the error
	s.limiter.ReserveN(time.Now(), min(max(size, len(body)), deniedDecodedBytesMax)/deniedUnitBytes)

	options := *rq.Options
	options.Budget = &s.budget
	options.MaxDecodedBytes = deniedDecodedBytesMax
	decoded := decode.Request{Options: &options, Protocol: rq.Protocol, Body: body}
	defer decoded.Release()
	if decoded.Decode() != nil {
		return nil
	}
	identities := decoded.Scan.Identities
	return slices.Clone(identities[:min(len(identities), deniedSourcesMax)])
}

// observeForbidden records that the leader has denied or rejected all samples of a source's request.
func (h *Handler) observeForbidden(l *leadership, from tracker.Request) {
	if h.isKnownSource(from) {
		l.gaps.ObserveDenial(from.Group)
	}
}

// isKnownSource reports whether the state has the server of a request, by any path.
func (h *Handler) isKnownSource(from tracker.Request) bool {
	group, _ := h.state.Group(from.Group)
	return len(group.SourcesNamed(fsm.ServerOf(from.Source))) > 0
}

// observeDenials passes groups to the finder of gaps. It returns false if this node does not lead.
func (h *Handler) observeDenials(groups []fsm.GroupID) bool {
	l := h.currentLeadership()
	if l == nil {
		return false
	}
	for _, id := range groups {
		l.gaps.ObserveDenial(id)
	}
	return true
}

// reportDenials sends groups to the leader. It ignores failures, such as the 404 of an older release: the next denied
// request is reported again.
func (h *Handler) reportDenials(ctx context.Context, groups []fsm.GroupID) {
	leader := h.node.Leader()
	body, err := json.Marshal(groups)
	if leader == nil || err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, deniedTimeout)
	defer cancel()
	out, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://leader"+DeniedPath, bytes.NewReader(body))
	if err != nil {
		return
	}
	if response, err := leader.RoundTrip(out); err == nil {
		_ = response.Body.Close()
	}
}

// ServeDenied handles a follower's request to DeniedPath.
func (h *Handler) ServeDenied(w http.ResponseWriter, r *http.Request) {
	var groups []fsm.GroupID
	if err := json.NewDecoder(io.LimitReader(r.Body, deniedBodyBytesMax)).Decode(&groups); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	h.observeDenials(groups)
}
