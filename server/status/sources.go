package status

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
)

// The state and the leader treat each path of a server as a separate source. Operators see one server with its paths
// listed below it.

// foldPaths merges the sources that are paths of the same server into one entry.
func foldPaths(sources []api.SourceStatus) []api.SourceStatus {
	if !slices.ContainsFunc(sources, func(s api.SourceStatus) bool { return fsm.PathOf(s.Name) != "" }) {
		return sources
	}
	byServer := map[string][]api.SourceStatus{}
	var order []string
	for i := range sources {
		server := fsm.ServerOf(sources[i].Name)
		if byServer[server] == nil {
			order = append(order, server)
		}
		byServer[server] = append(byServer[server], sources[i])
	}
	servers := make([]api.SourceStatus, len(order))
	for i, name := range order {
		servers[i] = describeServer(name, byServer[name])
	}
	return servers
}

// describeServer returns the status of a server, based on its best path: the current one, or else the standby with the
// newest sample. A path that is silent or catching up therefore does not make the server look unhealthy. The counters
// are the sums of all paths.
func describeServer(name string, paths []api.SourceStatus) api.SourceStatus {
	if len(paths) == 1 && paths[0].Name == name {
		return paths[0]
	}
	slices.SortFunc(paths, func(a, b api.SourceStatus) int { return strings.Compare(a.Name, b.Name) })
	server := slices.MaxFunc(paths, func(a, b api.SourceStatus) int {
		if ranks := []string{"silent", "standby", "current"}; a.State != b.State {
			return slices.Index(ranks, a.State) - slices.Index(ranks, b.State)
		}
		return a.NewestSampleAt.Compare(b.NewestSampleAt)
	})
	server.Name = name
	server.Received = 0
	server.Filled = 0
	server.StandbyRequests = 0
	for i := range paths {
		addPath(&server, &paths[i])
	}
	if hasLeftPaths(name, paths) {
		server.Paths = nil
	}
	return server
}

// hasLeftPaths reports whether a server has gone back to a single remote_write entry without a path: that entry has
// sent most recently, and all paths are silent. sources must be sorted by name.
func hasLeftPaths(name string, sources []api.SourceStatus) bool {
	plain := &sources[0]
	return plain.Name == name && !slices.ContainsFunc(sources[1:], func(path api.SourceStatus) bool {
		isSending := path.State != "silent" && !path.LastRequestAt.IsZero()
		return isSending || !path.LastRequestAt.Before(plain.LastRequestAt)
	})
}

// markSilentPaths marks each path whose last request is too old as silent, and returns servers. Without this, the path
// of a dead server would be shown as in use, because it stays current in the replicated state. A new leader would also
// show a silent path as ready until it had watched the path for long enough.
func markSilentPaths(servers []api.SourceStatus, now time.Time) []api.SourceStatus {
	for i := range servers {
		for k, path := range servers[i].Paths {
			if s := path.AsSource(&servers[i]); !s.LastRequestAt.IsZero() && s.IsSilent(now) {
				servers[i].Paths[k].State = api.PathSilent
			}
		}
	}
	return servers
}

// addPath adds a path's counters to its server, extends the server's times to include the path's, and lists the path
// under the server.
func addPath(server, path *api.SourceStatus) {
	server.Received += path.Received
	server.Filled += path.Filled
	server.StandbyRequests += path.StandbyRequests
	if path.LastRequestAt.After(server.LastRequestAt) {
		server.LastRequestAt = path.LastRequestAt
	}
	if path.NewestSampleAt.After(server.NewestSampleAt) {
		server.NewestSampleAt = path.NewestSampleAt
	}
	if first := path.FirstRequestAt; !first.IsZero() && first.Before(server.FirstRequestAt) {
		server.FirstRequestAt = first
	}
	state := map[string]string{"current": api.PathInUse, "standby": api.PathReady, "silent": api.PathSilent}[path.State]
	if path.Name == server.Name && state == api.PathSilent {
		return // the entry from before the server had paths. It keeps its weight and counts its fills
	}
	server.Paths = append(server.Paths, api.PathStatus{
		Name: fsm.PathOf(path.Name), State: state, FirstRequestAt: path.FirstRequestAt, LastRequestAt: path.LastRequestAt,
		IntervalSeconds: path.IntervalSeconds, NewestSampleAt: path.NewestSampleAt,
	})
}

// addServer stores a server of a status document in the view. The document lists paths below their server, whereas the
// view, like the state, has a separate source for each path.
func (v *leaderView) addServer(group fsm.GroupID, server *api.SourceStatus) {
	if len(server.Paths) == 0 {
		v.sources[sourceID{group, server.Name}] = *server
	}
	for _, path := range server.Paths {
		v.sources[sourceID{group, fsm.JoinPath(server.Name, path.Name)}] = path.AsSource(server)
	}
}

// serverSince returns when the group's current server took over from another server. g.Since is the time of the last
// switchover, which may only have been between two paths of the same server.
func serverSince(g *fsm.Group) time.Time {
	if takeover := g.Takeover(); takeover.Epoch != g.Epoch && takeover.At > 0 {
		return timeOf(min(takeover.At, g.Since))
	}
	return timeOf(g.Since)
}

// countsByServer adds up what the paths of each server have sent.
func countsByServer(g *fsm.Group) map[string]fsm.Source {
	sums := make(map[string]fsm.Source, len(g.Sources))
	for i := range g.Sources {
		server := fsm.ServerOf(g.Sources[i].Name)
		sum := sums[server]
		sum.Name = server
		sum.Received += g.Sources[i].Received
		sum.Standby.Requests += g.Sources[i].Standby.Requests
		sums[server] = sum
	}
	return sums
}

// reachableSince returns, for each reachable node, the time since which it has been reachable. known is the previous
// result.
func reachableSince(members []cluster.NodeStatus, known map[string]time.Time, now time.Time) map[string]time.Time {
	next := make(map[string]time.Time, len(members))
	for i := range members {
		if m := &members[i]; m.Reachable {
			next[m.Name] = cmp.Or(known[m.Name], now)
		}
	}
	return next
}

// describeStandbys adds to a group's status what has become of its standbys' samples, the group's slowest job, and its
// own targets: jobs in which each server has one target that the other does not, such as the server itself.
func describeStandbys(status *api.GroupStatus, g *fsm.Group, table *ingest.FillStatus) {
	s := &g.StandbySamples
	status.StandbySamples = api.StandbySamples{
		Sent: s.Sent(), Stored: s.Stored, Covered: s.Covered, Pending: s.Pending,
		Withheld: map[string]uint64{}, Unexamined: map[string]uint64{},
	}
	maps.Copy(status.StandbySamples.Withheld, s.Withheld)
	maps.Copy(status.StandbySamples.Unexamined, s.Unexamined)
	status.Throughput.In, status.Throughput.Out = g.Throughput()
	status.SlowestJob = api.SlowestJob{Name: table.SlowestJob, IntervalSeconds: table.SlowestInterval.Seconds()}
	for _, own := range table.OwnTargets {
		if described := api.OwnTarget(own); !slices.Contains(status.OwnTargets, described) {
			status.OwnTargets = append(status.OwnTargets, described)
		}
	}
}

// sendStandbySamples sends the metrics of a group's standbys. m has the labels of the group.
func (m scrape) sendStandbySamples(g *fsm.Group) {
	s := &g.StandbySamples
	m.counter("group_standby_samples_stored_total", "Samples of standbys that were stored as fills, in backfills or in late batches.", s.Stored)
	m.counter("group_standby_samples_covered_total", "Samples of standbys that were discarded because their series has no hole at that time.", s.Covered)
	withheld := map[string]uint64{"unsafe_fill": 0} // so that a healthy pair has the metric too
	maps.Copy(withheld, s.Withheld)
	for reason, count := range withheld {
		m.withLabel("reason", reason).counter("group_standby_samples_withheld_total",
			"Samples of standbys that are missing from the log, but were discarded because storing them could produce wrong data.", count)
	}
	for reason, count := range s.Unexamined {
		m.withLabel("reason", reason).counter("group_standby_samples_unexamined_total",
			"Samples of standbys that were discarded without a comparison with the log; may be an estimate.", count)
	}
	m.gauge("group_standby_samples_pending", "Samples in the standby buffer.", float64(s.Pending))
	in, out := g.Throughput()
	m.counter("group_samples_in_total", "Samples that all sources have sent, excluding those in the standby buffer.", in)
	m.counter("group_samples_out_total", "Samples of highlander_group_samples_in_total that were accepted for delivery.", out)
}
