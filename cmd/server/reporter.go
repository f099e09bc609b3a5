package server

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
)

// reporter makes the status document. It joins the replicated state with what this node observes, and with the leader's view of sources and
// destinations. Followers copy that view. They need it for their metrics and problems, and to begin with when they become the leader.
type reporter struct {
	*core
	problems *problemList
	history  *history
	view     latest[leaderView]
	own      latest[nodeReport] // report of this node for the other nodes
	hashed   latest[hashedConfig]
}

// hashedConfig is a configuration with its hash. The hash is kept because it takes a while to compute, and is needed several times a
// second.
type hashedConfig struct {
	config *config.Config
	hash   string
}

// configHash returns the hash of the running configuration.
func (r *reporter) configHash() string {
	running, known := r.Config(), r.hashed.Load()
	if known.config != running {
		known = hashedConfig{running, running.Hash()}
		r.hashed.Store(known)
	}
	return known.hash
}

// Status returns the status document.
func (s *Server) Status(ctx context.Context) Document { return s.reporter.Status(ctx) }

// Status returns the status document. A follower asks the leader for its document. If it gets no answer, it returns its own document,
// marked as stale. A leader marks its document as stale if no majority confirms that it still leads.
func (r *reporter) Status(ctx context.Context) Document {
	document := r.readLocal(ctx)
	var remote Document
	if !document.Stale || r.askLeader(ctx, localStatusPath, &remote) != nil {
		return document
	}
	remote.Node, remote.Storage = document.Node, document.Storage
	return remote
}

func (r *reporter) serveStatus(w http.ResponseWriter, request *http.Request) {
	respond(w, http.StatusOK, r.Status(request.Context()))
}

// readLocal returns the status document as this node knows it. The document is stale unless this node leads, and a majority has confirmed
// that afterwards.
func (r *reporter) readLocal(ctx context.Context) Document {
	leadership, stats := r.node.Leadership(), r.node.Stats()
	disk, log := r.storage.State(), r.log.Info()
	groups, _ := r.state.LargestGroups(shownBytesMax)
	document := Document{
		Problems: r.problems.list(),
		Node: NodeStatus{
			ID: r.dir.Identity().Name, UUID: r.dir.Identity().UUID, Role: stats.Role, Version: r.options.Version, ConfigHash: r.configHash(),
		},
		Cluster:      ClusterStatus{UUID: stats.Cluster, Term: stats.Term, FeatureLevel: r.state.FeatureLevel(), Nodes: describeMembers(r.node.Nodes())},
		Groups:       r.groupStatus(groups),
		Destinations: r.destinationStatus(),
		Storage: StorageStatus{
			FirstIndex: log.FirstIndex, LastIndex: log.LastIndex, WALBytes: log.Bytes, MaxBytes: int64(r.Config().Storage.MaxBytes),
			FreeBytes: disk.freeBytes, Full: disk.full != "", TimeToFullSeconds: finiteOrNil(disk.timeToFull),
		},
	}
	if leader, known := r.node.Leader(); known {
		document.Cluster.Leader = leader.Name
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	document.Stale = leadership.Confirm(ctx) != nil
	return document
}

const (
	// statusTimeout bounds how long a node waits for the leader's status. It also bounds how long a leader waits until a majority confirms
	// that it leads.
	statusTimeout = 2 * time.Second
	// Paths of requests between nodes. The node that is asked answers with what it knows, and does not ask the leader.
	localStatusPath = "/v1/status/local"
	historyPath     = "/v1/history"
	// shownBytesMax bounds the size of the groups in metrics and status. If there are more groups, only those with the most received
	// samples are shown. Metrics have about seven lines for each group and source, so that they take about 30 MB. That is enough for ten
	// thousand pairs. Clients can invent many more groups, and scrapes of all of them would fail.
	shownBytesMax = 4 << 20
)

// askLeader requests a JSON document from the leader.
func (r *reporter) askLeader(ctx context.Context, path string, document any) error {
	leader, known := r.node.Leader()
	if !known || leader.UUID == r.dir.Identity().UUID {
		return errNoLeader
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+leader.UUID+path, nil)
	if err != nil {
		return err
	}
	answer, err := r.node.RoundTripper(leader.UUID).RoundTrip(request)
	if err != nil {
		return err
	}
	defer func() { _ = answer.Body.Close() }() // an error does not matter: the answer was read, or the request has failed anyway
	if answer.StatusCode != http.StatusOK {
		return fmt.Errorf("leader %s answered %s", leader.Name, answer.Status)
	}
	return json.NewDecoder(answer.Body).Decode(document)
}

// followLeader copies the leader's view while another node leads. After the start of this node, it also copies the leader's history once.
func (r *reporter) followLeader(ctx context.Context) error {
	hasPast := false
	for range pacedTicks(ctx, leaderInterval) {
		var document Document
		if r.askLeader(ctx, localStatusPath, &document) != nil || document.Stale {
			continue
		}
		r.view.Store(newView(document.Groups, document.Destinations, document.Problems))
		var p past
		if !hasPast && r.askLeader(ctx, historyPath, &p) == nil {
			r.history.addOlderHistory(p)
			hasPast = true
		}
	}
	return nil
}

// leaderInterval is how often a follower asks the leader for its view.
const leaderInterval = 2 * time.Second

// leaderView holds the facts about sources and destinations that are not in the replicated state, and that only the leader knows.
type leaderView struct {
	problems     []Problem // the leader's list of problems; nil if this node itself has made the view, as the leader
	sources      map[sourceID]SourceStatus
	destinations map[string]DestinationStatus
}

type sourceID struct {
	group fsm.GroupID
	name  string
}

func newView(groups []GroupStatus, destinations []DestinationStatus, problems []Problem) leaderView {
	v := leaderView{problems: problems, sources: map[sourceID]SourceStatus{}, destinations: map[string]DestinationStatus{}}
	for i := range groups {
		for _, source := range groups[i].Sources {
			v.sources[sourceID{groups[i].id(), source.Name}] = source
		}
	}
	for _, d := range destinations {
		v.destinations[d.Name] = d
	}
	return v
}

func describeMembers(members []cluster.NodeStatus) []MemberStatus {
	list := make([]MemberStatus, len(members))
	for i, member := range members {
		list[i] = MemberStatus{
			ID: member.Name, UUID: member.UUID, Address: member.Address, Voter: member.Voter, Reachable: member.Reachable,
			AppliedIndex: member.AppliedIndex, Version: member.Info.Version, ConfigHash: member.Info.ConfigHash,
			FreeBytes: member.Info.FreeBytes, Full: member.Info.Full,
		}
	}
	slices.SortFunc(list, func(a, b MemberStatus) int { return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.UUID, b.UUID)) })
	return list
}

// groupStatus describes the groups. It leaves out groups without samples: metadata that names no group makes the default group exist.
func (r *reporter) groupStatus(groups []fsm.Group) []GroupStatus {
	groups = slices.DeleteFunc(groups, func(g fsm.Group) bool { return g.Current == "" && g.Samples.Received == 0 })
	list := make([]GroupStatus, len(groups))
	for i, group := range groups {
		list[i] = GroupStatus{
			Tenant: group.ID.Tenant, Name: group.ID.Name, Current: group.Current, Epoch: group.Epoch,
			Since: timeOf(group.Since), Pinned: group.Pinned, Promoted: group.Promoted,
			NewestSampleAt: timeOf(group.NewestAccepted), Sources: r.sourceStatus(group), Samples: GroupSamples(group.Samples),
			Standby: StandbyRequests{
				Requests: group.Standby.Requests, Buffered: group.Standby.Buffered, BufferedBytes: group.Standby.BufferedBytes,
				Discarded: group.Standby.Discarded, Backfilled: group.Standby.Backfilled,
			},
			Switchovers: make([]Switchover, len(group.History)),
		}
		for k, change := range group.History {
			list[i].Switchovers[k] = Switchover{
				At: time.UnixMilli(change.At).UTC(), Epoch: change.Epoch, From: change.From, To: change.To, Reason: change.Reason,
				BoundaryAt: timeOf(change.Boundary), Backfilled: change.Backfilled, Deduplicated: change.Deduplicated, LargestGapSeconds: float64(change.LargestGap) / 1000,
			}
		}
	}
	return list
}

// sourceStatus joins the replicated state of a group's sources with the leader's observations.
func (r *reporter) sourceStatus(group fsm.Group) []SourceStatus {
	list := []SourceStatus{}
	at := map[string]int{}
	view := r.view.Load()
	for _, source := range group.Sources {
		status, known := view.sources[sourceID{group.ID, source.Name}]
		if !known {
			status = SourceStatus{State: "silent", NewestSampleAt: timeOf(source.Newest)}
		}
		if source.AdminWeight != nil { // the view may be older than this weight
			status.Weight = *source.AdminWeight
		}
		status.Name, status.Received = source.Name, source.Received
		if source.Name == group.Current {
			status.State, status.Coverage = "current", 1
		}
		at[source.Name] = len(list)
		list = append(list, status)
	}
	for _, seen := range r.ingest.Sources(group.ID) {
		i, known := at[seen.Name]
		if !known {
			i = len(list)
			list = append(list, SourceStatus{Name: seen.Name})
		}
		status := &list[i]
		status.Weight, status.Coverage, status.State = seen.Weight, seen.Coverage, seen.State
		status.NewestSampleAt, status.IntervalSeconds = timeOf(seen.Newest), seen.Interval.Seconds()
		status.ClockAheadSeconds = seen.ClockAhead.Seconds()
		if !seen.LastSeen.IsZero() {
			status.LastRequestAt = seen.LastSeen.UTC()
			if status.FirstRequestAt.IsZero() {
				status.FirstRequestAt = status.LastRequestAt
			}
		}
	}
	// Samples without a source are counted for a source without a name, which is not shown.
	return slices.DeleteFunc(list, func(source SourceStatus) bool { return source.Name == "" })
}

// timeOf converts Unix milliseconds; 0 becomes the zero time.
func timeOf(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms).UTC()
}

// destinationStatus joins the replicated state of the destinations with the leader's observations.
func (r *reporter) destinationStatus() []DestinationStatus {
	list, view := []DestinationStatus{}, r.view.Load()
	for _, own := range r.egress.Status() {
		d, registered := r.state.Destination(own.Name)
		if !registered {
			continue
		}
		status, told := view.destinations[d.Name]
		if !told || own.Leading {
			status = DestinationStatus{
				State: own.State, Since: own.Since.UTC(), Error: own.Error, Backlog: Backlog{OldestSeconds: own.Oldest.Seconds()},
				BytesPerSecond: cmp.Or(own.Speed, status.BytesPerSecond),
			}
		}
		status.Name, status.URL, status.Cursor = d.Name, d.URL, d.Cursor
		status.Backlog.Entries, status.Backlog.Samples, status.Backlog.Bytes = d.Backlog.Entries, d.Backlog.Samples, d.Backlog.Bytes
		status.Samples = DestinationSamples{Accepted: d.Accepted, Delivered: d.Delivered, DeadLetter: d.DeadLetter, Dropped: d.Dropped}
		list = append(list, status)
	}
	return list
}

// finiteOrNil returns nil for infinity, which JSON does not have.
func finiteOrNil(seconds float64) *float64 {
	if math.IsInf(seconds, 0) {
		return nil
	}
	return &seconds
}

// nodeInfo returns this node's report for the other nodes.
func (r *reporter) nodeInfo() cluster.Info {
	disk := r.storage.State()
	info := cluster.Info{
		Version: r.options.Version, FeatureLevel: fsm.FeatureLevel, ConfigHash: r.configHash(),
		FreeBytes: disk.freeBytes, WALBytes: disk.walBytes, Full: disk.full != "", NearlyFull: disk.nearlyFull,
	}
	report := r.own.Load()
	if report.Hashes == nil {
		return info // there is no report yet: this node has just started
	}
	report.Time = r.options.Now()
	var err error
	if info.Extra, err = json.Marshal(report); err != nil {
		panic(fmt.Sprintf("BUG: a node's report cannot be encoded: %v", err))
	}
	return info
}
