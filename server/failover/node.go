package failover

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/periodic"
)

const (
	// Path is the route on the cluster port at which the leader asks a node for its empty writes.
	Path = "/v1/access"
	// writeTimeout allows for a TLS handshake and a token request over a slow link.
	writeTimeout  = 10 * time.Second
	filesInterval = 10 * time.Second
	// handoverMemory is how long a handover is shown, and delays the next one.
	handoverMemory = time.Hour
	bodyBytesMax   = 1 << 20
)

// Cluster is the part of the cluster that this package uses.
type Cluster interface {
	Nodes() []cluster.NodeStatus
	RoundTripper(uuid string) http.RoundTripper
	TransferLeadership(ctx context.Context, name string) error
}

// Delivery is the part of egress that this package uses.
type Delivery interface {
	Status() []egress.Status
	ProbeAccess(ctx context.Context, name, tenant string) (refusal string, isDenied bool, _ error)
}

// Deps is what this package needs of the node.
type Deps struct {
	Config   func() *config.Config
	Cluster  Cluster
	Delivery Delivery
	State    *fsm.FSM
	Now      func() time.Time
	Logger   *slog.Logger
}

// Report is what a node tells the others. Its fields are at the top level of cluster.Info.Extra.
type Report struct {
	// Credentials changes when the node starts, reloads, or finds a changed credential file. It reveals no secret.
	Credentials int64 `json:"credentials,omitempty"`
	// Handovers are those that this node has recently made.
	Handovers []api.Handover `json:"handovers,omitempty"`
}

// reportOf returns a member's report, which is empty if the member is down.
func reportOf(m *cluster.NodeStatus) (r Report) {
	if json.Unmarshal(m.Info.Extra, &r) != nil {
		return Report{}
	}
	return r
}

// Handovers returns the recent handovers of all members, oldest first.
func Handovers(members []cluster.NodeStatus) (all []api.Handover) {
	for i := range members {
		all = append(all, reportOf(&members[i]).Handovers...)
	}
	slices.SortFunc(all, func(a, b api.Handover) int { return a.At.Compare(b.At) })
	return all
}

// Node is this package's part of one node.
type Node struct {
	deps      Deps
	files     periodic.Latest[credentialFiles]
	last      periodic.Latest[results]
	handovers periodic.Latest[[]api.Handover]
	faults    periodic.Latest[[]Fault]
}

// New returns a Node. It does no I/O.
func New(deps Deps) *Node { return &Node{deps: deps} }

// credentialFiles describes the files that the destinations of one configuration refer to.
type credentialFiles struct {
	config     *config.Config
	digest     string
	changed    int64             // in Unix milliseconds
	unreadable map[string]string // an error for each destination that has such a file
}

// Run reads the credential files regularly, until ctx is done.
func (n *Node) Run(ctx context.Context) error {
	n.readFiles()
	for range periodic.Ticks(ctx, filesInterval) {
		n.readFiles()
	}
	return nil
}

func (n *Node) readFiles() {
	before := n.files.Load()
	next := credentialFiles{config: n.deps.Config(), changed: before.changed, unreadable: map[string]string{}}
	paths, digest := next.config.Files(), sha256.New()
	for _, key := range slices.Sorted(maps.Keys(paths)) {
		for i := range next.config.RemoteWrite {
			setting, isOfDestination := strings.CutPrefix(key, fmt.Sprintf("remote_write[%d].", i))
			if !isOfDestination || strings.HasPrefix(setting, "verify.") {
				continue
			}
			content, err := os.ReadFile(paths[key])
			if err != nil {
				next.unreadable[next.config.RemoteWrite[i].Name] = err.Error()
			}
			digest.Write(content)
		}
	}
	next.digest = string(digest.Sum(nil))
	if next.config != before.config || next.digest != before.digest {
		next.changed = time.Now().UnixMilli()
	}
	n.files.Store(next)
}

// UnreadableFiles returns an error text for each destination with a file that this node cannot read.
func (n *Node) UnreadableFiles() map[string]string { return n.files.Load().unreadable }

// CannotDeliver reports whether this node is known to have no access to some destination.
func (n *Node) CannotDeliver() bool { return len(n.UnreadableFiles()) > 0 || n.last.Load().hasDenial() }

// Faults returns the followers that could not deliver what this node delivers. It is empty unless this node leads.
// While a destination fails for this node too, nothing shows whether a follower has been repaired, so it is left out.
func (n *Node) Faults() []Fault {
	faults := n.faults.Load()
	if len(faults) == 0 {
		return nil
	}
	statuses := n.deps.Delivery.Status()
	return slices.DeleteFunc(slices.Clone(faults), func(f Fault) bool {
		isFailing := func(s egress.Status) bool { return s.Name == f.Destination && egress.IsFailure(s.State) }
		return slices.ContainsFunc(statuses, isFailing)
	})
}

// Report returns what this node tells the others.
func (n *Node) Report() Report {
	isOld := func(h api.Handover) bool { return n.deps.Now().Sub(h.At) > handoverMemory }
	return Report{Credentials: n.files.Load().changed, Handovers: slices.DeleteFunc(slices.Clone(n.handovers.Load()), isOld)}
}

// question is the leader's request for empty writes.
type question struct {
	Tenants map[string]string `json:"tenants"` // the tenant to use, by destination
}

// ServeHTTP responds to a question with this node's results.
func (n *Node) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var q question
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, bodyBytesMax)).Decode(&q); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	api.Respond(w, http.StatusOK, n.sendEmptyWrites(r.Context(), q))
}

func (n *Node) sendEmptyWrites(ctx context.Context, q question) results {
	limited, cancel := context.WithTimeoutCause(ctx, writeTimeout, fmt.Errorf("no response within %s", writeTimeout))
	defer cancel()
	all := results{}
	var mu sync.Mutex
	var writes sync.WaitGroup
	for name, tenant := range q.Tenants {
		writes.Go(func() {
			r := n.testAccess(limited, name, tenant)
			mu.Lock()
			defer mu.Unlock()
			all[name] = r
		})
	}
	writes.Wait()
	if ctx.Err() == nil {
		n.last.Store(all)
	}
	return all
}
