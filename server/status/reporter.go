// Package status collects what a node observes, and is the only owner of the result. Reporter builds the status
// document, Finder keeps its problems and history up to date, and the collector exposes the same facts as metrics.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//	view    what only the leader observes about sources and destinations, which followers copy
//	report  what a node tells the others about itself, including its own problems (problems.NodeReport)
//	flow    the recent rates of accepted and delivered samples, as this node has measured them
//	scrape  as a type: one scrape of this node's /metrics, to which its methods send metrics
package status

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/api/proof"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/internal/periodic"
	"github.com/highlander-io/highlander/server/admission"
	"github.com/highlander-io/highlander/server/disk"
	"github.com/highlander-io/highlander/server/failover"
	"github.com/highlander-io/highlander/server/problems"
	"github.com/highlander-io/highlander/server/traffic"
	"github.com/highlander-io/highlander/wal"
)

// Deps is what this package needs of the node.
type Deps struct {
	Config          func() *config.Config // returns the configuration in force
	ConfigFile      string                // empty if the node runs without a file
	TenantChangedAt proof.TenantChanges
	Version         string
	Identity        func() cluster.Identity
	Node            *cluster.Node
	State           *fsm.FSM
	Log             Log
	Storage         *disk.Storage
	Gate            *admission.Gate
	Failover        *failover.Node
	Ingest          *ingest.Handler
	Egress          *egress.Egress
	Reloads         Reloads
	CommitSite      func(context.Context, *fsm.SiteOp) error
	Now             func() time.Time
	Logger          *slog.Logger
}

// Reloads tells how the reloads of the configuration went.
type Reloads interface {
	Failed() error // error of the last reload; nil if it succeeded, or if there was none
	SucceededAt() time.Time
	AwaitingRestart() []string // keys that the last successful reload has found changed, and could not put into force
	OverriddenPath() string    // storage.path of the file, if a flag or a variable selects another directory
}

// Log is the part of the node's log that the status is about.
type Log interface {
	traffic.Log
	Info() wal.Info
	SyncTime() time.Duration
	Stalled() time.Duration
	Reader(from uint64) *wal.Reader
}

// Reporter builds the status document. It combines the replicated state with what this node observes, and with the
// leader's view of sources and destinations. Followers copy that view. They need it for their metrics and problems, and
// as a starting point when they become the leader.
type Reporter struct {
	Meter *traffic.Meter // says where the recent traffic comes from

	flow     periodic.Latest[flow]
	deps     Deps
	started  time.Time
	problems *problems.List
	history  problems.History
	view     periodic.Latest[leaderView]
	own      periodic.Latest[problems.NodeReport] // report of this node for the other nodes
	hashed   periodic.Latest[hashedConfig]
	saved    periodic.Latest[map[fsm.GroupID]*api.SiteReport] // the sites in this node's file, with their reports
}

// NewReporter returns a reporter. It knows no problems until a Finder runs.
func NewReporter(deps Deps) *Reporter {
	r := &Reporter{deps: deps, started: deps.Now(), Meter: &traffic.Meter{State: deps.State, Log: deps.Log, Now: deps.Now}}
	r.problems = problems.NewList(&r.history)
	return r
}

// Past returns the backlogs and events that this node remembers.
func (r *Reporter) Past() problems.Past { return r.history.Read() }

// hashedConfig is a configuration with its hashes. They are kept because they take a while to compute, and are needed every second.
type hashedConfig struct {
	config *config.Config
	hash   string
	byKey  map[string]string // shared, so nobody may change it
}

// hashesOf returns the hashes of the running configuration.
func (r *Reporter) hashesOf(running *config.Config) hashedConfig {
	known := r.hashed.Load()
	if known.config != running {
		known = hashedConfig{running, running.Hash(), running.Hashes()}
		r.hashed.Store(known)
	}
	return known
}

func (r *Reporter) configHash() string { return r.hashesOf(r.deps.Config()).hash }

// Status returns the status document. A follower asks the leader for its document. If it gets no answer, it returns its own document,
// marked as stale. A leader marks its document as stale if no majority confirms that it still leads.
func (r *Reporter) Status(ctx context.Context) api.Document {
	document := r.readLocal(ctx)
	var remote api.Document
	if !document.Stale || r.askLeader(ctx, LocalPath, &remote) != nil {
		return document
	}
	if own, full := &document.Storage, remote.Storage; r.deps.Config().Node.Witness {
		own.TimeToFullSeconds = full.TimeToFullSeconds
		own.OutageCoveredSeconds, own.OutageLimit = full.OutageCoveredSeconds, full.OutageLimit
	}
	remote.Node, remote.Storage = document.Node, document.Storage
	remote.Problems = r.withoutOwnAbsence(remote.Problems)
	isSelf := func(m api.MemberStatus) bool { return m.UUID == document.Node.UUID }
	listed, own := slices.IndexFunc(remote.Cluster.Nodes, isSelf), slices.IndexFunc(document.Cluster.Nodes, isSelf)
	if r.hasJustStarted() && listed >= 0 && own >= 0 && !remote.Cluster.Nodes[listed].Reachable {
		remote.Cluster.Nodes[listed] = document.Cluster.Nodes[own]
	}
	return remote
}

// noticedWithin is how long the leader's view may take to show that a node has started. If it still has the node as
// down after that, the leader really cannot reach it.
const noticedWithin = 15 * time.Second

func (r *Reporter) hasJustStarted() bool { return r.deps.Now().Sub(r.started).Abs() < noticedWithin }

// withoutOwnAbsence returns the leader's problems, without an outdated one that says that this node is down.
func (r *Reporter) withoutOwnAbsence(list []api.Problem) []api.Problem {
	return slices.DeleteFunc(slices.Clone(list), func(p api.Problem) bool {
		return p.Kind == "node_down" && p.Subject == r.deps.Identity().Name && p.Effect == "" && r.hasJustStarted()
	})
}

// ServeLocal responds to another node with the document as this node knows it.
func (r *Reporter) ServeLocal(w http.ResponseWriter, request *http.Request) {
	if request.URL.Query().Has("view") {
		r.serveView(w, request)
		return
	}
	_ = json.NewEncoder(w).Encode(r.readLocal(request.Context())) // it fails only if the other node is gone
}

// ServeStatus responds with the status document.
func (r *Reporter) ServeStatus(w http.ResponseWriter, request *http.Request) {
	api.Respond(w, http.StatusOK, r.Status(request.Context()))
}

// readLocal returns the status document as this node knows it. The document is stale unless this node is the leader,
// and a majority confirms that after the document was built.
func (r *Reporter) readLocal(ctx context.Context) api.Document {
	leadership, stats := r.deps.Node.Leadership(), r.deps.Node.Stats()
	room, log, rates := r.deps.Storage.State(), r.deps.Log.Info(), r.flow.Load()
	groups, leftOut := r.deps.State.LargestGroups(shownBytesMax)
	document := api.Document{
		GroupsLeftOut: leftOut,
		Problems:      r.problems.Shown(),
		Node: api.NodeStatus{
			ID: r.deps.Identity().Name, UUID: r.deps.Identity().UUID, Role: stats.Role, Version: r.deps.Version, ConfigHash: r.configHash(),
		},
		Cluster:      r.clusterStatus(stats),
		Groups:       r.groupStatus(groups, r.deps.Ingest.Fills()),
		Destinations: r.destinationStatus(),
		Gaps:         r.summarizeGaps(),
		Storage: api.StorageStatus{
			FirstIndex: log.FirstIndex, LastIndex: log.LastIndex, WALBytes: log.Bytes, MaxBytes: int64(r.deps.Config().Storage.MaxBytes),
			FreeBytes: room.FreeBytes, Full: room.Full != "", TimeToFullSeconds: api.FiniteOrNil(room.TimeToNearestLimit()),
			OutageCoveredSeconds: rates.cover, OutageLimit: rates.coverLimit,
		},
	}
	document.Verifications = r.unattendedWith(document.Destinations).Verifications()
	gaps, _ := r.deps.State.Gaps()
	addGapsToSwitchovers(document.Groups, gaps)
	r.markOngoingGaps(document.Groups)
	if leader, known := r.deps.Node.Leader(); known {
		document.Cluster.Leader = leader.Name
	}
	document.Stale = isStale(ctx, leadership)
	return document
}

// isStale reports whether no majority confirms a leadership, which may be nil.
func isStale(ctx context.Context, leadership *cluster.Leadership) bool {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	return leadership.Confirm(ctx) != nil
}

const (
	// statusTimeout bounds how long a node waits for the leader's status. It also bounds how long a leader waits until a majority confirms
	// that it leads.
	statusTimeout = 2 * time.Second
	// LocalPath is the route from which other nodes get this node's own document. Serving it does not involve the
	// leader.
	LocalPath = "/v1/status/local"
	// HistoryPath is where another node gets this node's history.
	HistoryPath = "/v1/history"
	// shownBytesMax bounds the size of the groups in metrics and status. If there are more groups, only those with the most received
	// samples are shown. Metrics have about seven lines for each group and source, so that they take about 30 MB. That is enough for ten
	// thousand pairs. Clients can invent many more groups, and scrapes of all of them would fail.
	shownBytesMax = 4 << 20
	// shownSwitchoversMax bounds the past switchovers of all groups in the status, at about 300 bytes each.
	shownSwitchoversMax = 50_000
)

// askLeader requests a JSON document from the leader.
func (r *Reporter) askLeader(ctx context.Context, path string, document any) error {
	leader, known := r.deps.Node.Leader()
	if !known || leader.UUID == r.deps.Identity().UUID {
		return api.ErrNoLeader
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+leader.UUID+path, nil)
	if err != nil {
		return err
	}
	answer, err := r.deps.Node.RoundTripper(leader.UUID).RoundTrip(request)
	if err != nil {
		return err
	}
	defer func() { _ = answer.Body.Close() }() // an error does not matter: the answer was read, or the request has failed anyway
	if answer.StatusCode != http.StatusOK {
		return fmt.Errorf("leader %s responded with %s", leader.Name, answer.Status)
	}
	return json.NewDecoder(answer.Body).Decode(document)
}

// groupStatus describes the groups. It omits groups without samples, because metadata that names no group creates the
// default group. tables has the leader's findings from comparing the sources of each group, such as missed scrapes and
// missing targets. Each group gets its replicated counters, sources and past switchovers, its recent rate, and the
// number of scrapes that no source had.
func (r *Reporter) groupStatus(groups []fsm.Group, tables []ingest.FillStatus) []api.GroupStatus {
	groups = slices.DeleteFunc(groups, func(g fsm.Group) bool { return g.Current == "" && g.Samples.Received == 0 })
	list, fills := make([]api.GroupStatus, len(groups)), map[fsm.GroupID]ingest.FillStatus{}
	for _, f := range tables {
		fills[f.Group] = f
	}
	rates, view := r.flow.Load().accepted, r.view.Load()
	historyMax, sites := historyShown(groups), r.knownSites()
	for i, group := range groups {
		history := group.History[max(0, len(group.History)-historyMax):]
		missed := view.missed[group.ID].with(new(fills[group.ID]))
		list[i] = api.GroupStatus{
			Tenant: group.ID.Tenant, Name: group.ID.Name, Current: fsm.ServerOf(group.Current), Epoch: group.Epoch,
			Since: serverSince(&group), Pinned: group.Pinned, Promoted: group.Promoted,
			NewestSampleAt: timeOf(group.NewestAccepted), Sources: r.SourceStatus(group), Samples: api.GroupSamples(group.Samples),
			Standby: api.StandbyRequests{
				Requests: group.Standby.Requests, Buffered: group.Standby.Buffered, BufferedBytes: group.Standby.BufferedBytes,
				Discarded: group.Standby.Discarded, Backfilled: group.Standby.Backfilled,
			},
			Switchovers:   make([]api.Switchover, len(history)),
			MissedScrapes: missed.total, LastMissedAt: missed.last,
			AcceptedPerSecond: rates[group.ID], ForgottenSamples: forgottenSamples(&group),
			Silent: view.groups[group.ID].Silent,
		}
		list[i].Site = observedPart(&list[i]).isSite(sites)
		list[i].SetReport(cmp.Or(r.deps.Ingest.SiteReport(group.ID), view.groups[group.ID].Report, r.saved.Load()[group.ID]))
		describeStandbys(&list[i], &groups[i], new(fills[group.ID]))
		for _, lack := range fills[group.ID].Lacks {
			if k := slices.IndexFunc(list[i].Sources, func(s api.SourceStatus) bool { return s.Name == lack.Source }); k >= 0 {
				list[i].Sources[k].Lacks = &api.LackedTargets{Targets: lack.Targets, Jobs: lack.Jobs}
			}
		}
		for k, change := range history {
			list[i].Switchovers[k] = api.Switchover{
				At: time.UnixMilli(change.At).UTC(), Epoch: change.Epoch, Reason: change.Reason,
				From: fsm.ServerOf(change.From), FromPath: fsm.PathOf(change.From), To: fsm.ServerOf(change.To), ToPath: fsm.PathOf(change.To),
				BoundaryAt: timeOf(change.Boundary), Backfilled: change.Backfilled, Deduplicated: change.Deduplicated, LargestGapSeconds: float64(change.LargestGap) / 1000,
			}
		}
	}
	return list
}

// forgottenSamples returns api.GroupStatus.ForgottenSamples. The counters of a group keep what such sources have sent.
func forgottenSamples(g *fsm.Group) uint64 {
	left := g.Samples.Received
	for i := range g.Sources {
		left -= min(left, g.Sources[i].Received)
	}
	return left
}

// historyShown returns how many of its latest switchovers each group shows.
func historyShown(groups []fsm.Group) int {
	all := 0
	for i := range groups {
		all += len(groups[i].History)
	}
	if all <= shownSwitchoversMax {
		return fsm.HistoryMax
	}
	return max(1, shownSwitchoversMax/len(groups))
}

// SourceStatus joins the replicated state of a group's sources with the leader's observations. It starts from the last
// view, which may come from another leader, and overwrites it with what this node's ingest has seen itself. The result
// has one entry for each server, with its paths listed below it.
func (r *Reporter) SourceStatus(group fsm.Group) []api.SourceStatus {
	list := []api.SourceStatus{}
	at := map[string]int{}
	view := r.view.Load()
	for _, source := range group.Sources {
		status, known := view.sources[sourceID{group.ID, source.Name}]
		if !known {
			status = api.SourceStatus{State: "silent", NewestSampleAt: timeOf(source.Newest)}
		}
		// The view may be older than this weight.
		if server := group.FindSource(fsm.ServerOf(source.Name)); server != nil && server.AdminWeight != nil {
			status.Weight = *server.AdminWeight
		}
		status.Name, status.Received, status.Filled = source.Name, source.Received, source.Filled
		status.StandbyRequests = source.Standby.Requests
		if source.Name == group.Current {
			status.State, status.Coverage = "current", 1
		}
		at[source.Name] = len(list)
		list = append(list, status)
	}
	for _, seen := range r.deps.Ingest.Sources(group.ID) {
		i, known := at[seen.Name]
		if !known {
			i = len(list)
			list = append(list, api.SourceStatus{Name: seen.Name})
		}
		status := &list[i]
		status.Weight, status.Coverage, status.State = seen.Weight, seen.Coverage, seen.State
		status.NewestSampleAt = newestSampleOf(&group, seen.Name, seen.Newest, status.NewestSampleAt)
		status.IntervalSeconds = cmp.Or(seen.Interval.Seconds(), status.IntervalSeconds) // a new leader needs several requests
		status.ClockAheadSeconds = seen.ClockAhead.Seconds()
		status.Sender = cmp.Or(seen.Sender, status.Sender)
		if !seen.LastSeen.IsZero() {
			status.LastRequestAt = seen.LastSeen.UTC()
			if status.FirstRequestAt.IsZero() {
				status.FirstRequestAt = status.LastRequestAt
			}
		}
	}
	// Samples without a source are counted for a source without a name, which is not shown.
	list = slices.DeleteFunc(list, func(source api.SourceStatus) bool { return source.Name == "" })
	return markSilentPaths(foldPaths(list), r.deps.Now())
}

// timeOf converts Unix milliseconds; 0 becomes the zero time.
func timeOf(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms).UTC()
}

// destinationStatus returns the status of each registered destination. Its cursor, backlog size and counters come from
// the replicated state. Whether it is up, its last error and its speed are known only to the leader. The leader takes
// them from its own egress (own), and keeps the previous speeds until it has measured new ones. A follower takes them
// from the leader's view, if that has the destination (told).
func (r *Reporter) destinationStatus() []api.DestinationStatus {
	list, view := []api.DestinationStatus{}, r.view.Load()
	for _, own := range r.deliveryStatus() {
		d, registered := r.deps.State.Destination(own.Name)
		if !registered {
			continue
		}
		status, told := view.destinations[d.Name]
		replayError, lastDrops := r.deps.Egress.ReplayError(d.Name), status.LastDrops
		if !own.Leading && status.Replay != nil {
			replayError = status.Replay.Error
		}
		if !told || own.Leading {
			status = api.DestinationStatus{
				State: own.State, Since: own.Since.UTC(), Error: own.Error, Backlog: api.Backlog{OldestSeconds: own.Oldest.Seconds()},
				DeadlineSeconds: own.Deadline.Seconds(), InOrderBecause: own.WhyInOrder, MovedTo: own.MovedTo,
				NotTried: own.IsUntried && own.State == egress.Up, LastDrops: withNewDrops(lastDrops, own.Drops),
				BytesPerSecond: cmp.Or(own.Speed, status.BytesPerSecond),
				Link: api.Link{
					SamplesPerSecond: cmp.Or(own.SamplesPerSecond, status.SamplesPerSecond), RequestsCut: own.Cuts, NeedsZstd: own.NeedsZstd,
				},
			}
			addCompression(&status.Link, own.Compression)
			if own.Repeats != egress.RepeatsUnknown {
				status.AcceptsRepeats = new(own.Repeats == egress.RepeatsAccepted)
			}
		}
		status.Name, status.URL, status.Cursor = d.Name, own.URL, d.Cursor
		status.Backlog.Entries, status.Backlog.Samples, status.Backlog.Bytes = d.Backlog.Entries, d.Backlog.Samples, d.Backlog.Bytes
		status.DeliveredPerSecond = r.flow.Load().delivered[d.Name]
		status.AllFilteredSince = time.Time{}
		if status.State == egress.Up { // otherwise the samples that pass the rules are waiting
			status.AllFilteredSince = r.flow.Load().filtered[d.Name].since()
		}
		status.Overtaken = describeOvertaken(own.Overtaken, &status, r.deps.Now())
		held := status.Held
		if !r.deps.Config().Node.Witness { // a witness lacks the entries, and keeps what the leader has told it
			status.Backlog.OldestSampleAt, held = r.oldestWaitingSample(&d), r.describeHeld(&d)
			status.TooOldIn = forecastTooOld(r.deps.Config().RemoteWrite, &status, own.OldestLateBy)
		}
		status.Samples = api.DestinationSamples{Accepted: d.Accepted, Delivered: d.Delivered, DeadLetter: d.DeadLetter, Dropped: d.Dropped}
		status.Samples.Replayed, status.Held, status.Replay = d.Replayed, held, describeReplay(&d, replayError)
		list = append(list, status)
	}
	return list
}

// withNewDrops returns, for each reason to drop samples, the storage's last response that caused such a drop. known has
// the responses that earlier leaders saw, and drops has this leader's, which replace them.
func withNewDrops(known map[string]api.LastDrop, drops []egress.Drop) map[string]api.LastDrop {
	all := map[string]api.LastDrop{}
	maps.Copy(all, known)
	for _, drop := range drops {
		all[drop.Reason] = api.LastDrop{Answer: drop.Answer, At: drop.Time.UTC()}
	}
	return all
}

// featureLevel returns the highest feature level to which this node agrees.
func (r *Reporter) featureLevel() uint64 {
	if limit := r.deps.Config().Cluster.MaxFeatureLevel; limit > 0 {
		return min(uint64(limit), fsm.FeatureLevel)
	}
	return fsm.FeatureLevel
}

// NodeInfo returns this node's report for the other nodes. IsWarm tells them that this node's tables of series are up
// to date, so a transfer of leadership should prefer it. Extra carries the node's own problems.
func (r *Reporter) NodeInfo() cluster.Info {
	room := r.deps.Storage.State()
	info := cluster.Info{
		Version: r.deps.Version, FeatureLevel: r.featureLevel(), ConfigHash: r.configHash(),
		FreeBytes: room.FreeBytes, WALBytes: room.WALBytes, Full: room.Full != "", NearlyFull: room.NearlyFull,
		IsWarm: r.deps.Ingest.IsWarm(),
		Room:   r.deps.Gate.Room(room), CannotDeliver: r.deps.Failover.CannotDeliver(),
	}
	if r.deps.Config().Node.Witness {
		restrictToWitness(&info)
	}
	report := r.own.Load()
	if report.Hashes == nil {
		return info // there is no report yet: this node has just started
	}
	limit := r.reportedLimit(room)
	report.Time, report.LogLimit = r.deps.Now(), &limit
	report.RefusesEntries = room.Shortage.RefusesEntries
	report.Report = r.deps.Failover.Report()
	var err error
	if info.Extra, err = json.Marshal(report); err != nil {
		panic(fmt.Sprintf("BUG: a node's report cannot be encoded: %v", err))
	}
	return info
}
