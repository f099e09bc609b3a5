package problems

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/server/admission"
	"github.com/highlander-io/highlander/server/datadir"
	"github.com/highlander-io/highlander/server/disk"
	"github.com/highlander-io/highlander/server/failover"
	"github.com/highlander-io/highlander/server/listener"
)

// kind is one kind of problem. To add a kind, write its find function, add it to one of the lists below, and give it
// api.Traits. find leaves a problem's Kind and Severity empty. It sets Since only if the problem began before it first
// appears in the list.
type kind struct {
	name string
	find func(l *Observation, report func(api.Problem))
	// ended is the format of the log message for a problem that ends because its node or destination works again. If it
	// ends for another reason, such as the removal of the node, the log repeats the problem's text.
	ended string
	// foundAfter is how long a new leader must watch requests to find the problem, with the default settings. Until then
	// it keeps the previous leader's problem.
	foundAfter time.Duration
}

var (
	// nodeProblems are the kinds that each node finds for itself.
	nodeProblems = []kind{
		{name: "certificate_expires", find: findCertificateExpires},
		{name: "certificate_unusable", find: findCertificateUnusable},
		{name: api.KindDiskShort, find: findDiskShort, ended: "the log of %s has room again"},
		{name: "disk_slow", find: findDiskSlow},
		{name: "join_unconfigured", find: findJoinUnconfigured},
		{name: kindCannotDeliver, find: findCannotDeliver, foundAfter: 45 * time.Second},
		{name: "node_outdated", find: findNodeOutdated},
		{name: "reload_failed", find: findReloadFailed, ended: "%s has reloaded its configuration file"},
		{name: "repair_lost_samples", find: findRepairLostSamples},
		{name: api.KindRejected, find: findRequestsRejected},
		{name: kindRestart, find: findRestartNeeded},
		{name: "storage_path_overridden", find: findStoragePathOverridden},
	}
	// clusterProblems are the kinds that the leader finds in the cluster.
	clusterProblems = []kind{
		{name: "clock_differs", find: findClockDiffers},
		{name: "cluster_split", find: findClusterSplit},
		{name: "configuration_differs", find: findConfigurationDiffers},
		{name: "counters_differ", find: findCountersDiffer},
		{name: "destination_behind", find: findDestinationBehind, ended: "%s is keeping up again"},
		{name: "destination_blocked", find: findDestinationBlocked, ended: "%s accepts samples again"},
		{name: "destination_down", find: findDestinationDown, ended: "%s accepts samples again"},
		{name: "destination_gap", find: findDestinationGap},
		{name: api.KindUnconfigured, find: findDestinationUnconfigured},
		{name: "elections_frequent", find: findElectionsFrequent},
		{name: "feature_level_held", find: findLevelHeld},
		{name: "fills_limited", find: findFillsLimited, foundAfter: 2 * time.Minute},
		{name: "gap_given_up", find: findGapGivenUp},
		{name: "group_gap", find: findGroupGap},
		{name: "group_lacks_up", find: findGroupLacksUp, foundAfter: 3 * time.Minute},
		{name: api.KindWithoutStandby, find: findGroupWithoutStandby},
		{name: "leader_overloaded", find: findLeaderOverloaded},
		{name: "node_behind", find: findNodeBehind, ended: "%s has caught up"},
		{name: "node_down", find: findNodeDown, ended: "%s is back"},
		{name: "paths_differ", find: findPathsDiffer, foundAfter: 5 * time.Minute},
		{name: "path_silent", find: findPathSilent},
		{name: api.KindDropped, find: findSamplesDropped},
		{name: api.KindTooOld, find: findSamplesTooOld},
		{name: "sender_option_ignored", find: findSenderOptionIgnored, foundAfter: 2 * time.Minute},
		{name: "series_merged", find: findSeriesMerged, foundAfter: 5 * time.Minute},
		{name: "series_refused", find: findSeriesRefused, foundAfter: 2 * time.Minute},
		{name: "share_used_up", find: findShareUsedUp, ended: "the log has room for %s again"},
		{name: api.KindSiteSilent, find: findSiteSilent},
		{name: "source_behind", find: findSourceBehind, foundAfter: time.Minute},
		{name: "source_partial", find: findSourcePartial, foundAfter: 6 * time.Minute},
		{name: api.KindSourceTwice, find: findSourceTwice, foundAfter: ingest.NameConflictsAfter},
		{name: api.KindSourceUnnamed, find: findSourceUnnamed, foundAfter: ingest.NameConflictsAfter},
		{name: "sources_differ", find: findSourcesDiffer, foundAfter: 4 * time.Minute},
		{name: "sources_limited", find: findSourcesLimited, foundAfter: time.Minute},
		{name: "standby_withheld", find: findStandbyWithheld, foundAfter: 7 * time.Minute},
		{name: "stream_deduplication", find: findStreamDeduplication, foundAfter: 2 * time.Minute},
		{name: "tenant_overridden", find: findTenantOverridden, foundAfter: 2 * time.Minute},
		{name: "tenant_refused", find: findTenantRefused, foundAfter: time.Minute},
		{name: "too_few_full_nodes", find: findTooFewFullNodes},
		{name: "verify_findings", find: findVerifyFindings},
		{name: "verify_overdue", find: findVerifyOverdue},
		{name: "window_differs", find: findWindowDiffers, foundAfter: 2 * time.Minute},
		{name: "regrouping_limited", find: findRegroupingLimited, foundAfter: 2 * time.Minute},
	}
	// leaderlessProblems are the kinds that a node without a leader finds.
	leaderlessProblems = []kind{
		{name: api.KindNoMajority, find: findNoMajority, ended: "%s has a leader again"},
	}
)

var allProblems = slices.Concat(nodeProblems, clusterProblems, leaderlessProblems)

// kindNamed returns the zero kind for a name that only another version knows.
func kindNamed(name string) kind {
	if i := slices.IndexFunc(allProblems, func(k kind) bool { return k.name == name }); i >= 0 {
		return allProblems[i]
	}
	return kind{}
}

// Observation is a snapshot of the facts from which problems are detected.
type Observation struct {
	Now     time.Time
	Started time.Time // when this node started
	Self    string    // name of this node
	Config  *config.Config
	Disk    disk.State

	NoStandbyRoom error // why the disk has no room for the standby buffer; nil if it has
	LacksCopyRoom bool  // this node is a witness that has recently refused a needed copy of a standby's request

	ConfigFile string // path of the configuration file; empty if the node runs without one

	Foreign    error // another cluster takes this node for one of its own nodes; nil if none does
	Leaderless error // why this node is not ready: no leader is known, or the node has not caught up with it; nil if it is ready
	Outdated   error // which nodes keep the cluster below the lowest feature level of this version; nil if none does
	WebFile    error // why the web port cannot use web.config_file; nil if it can
	Reload     error // error of the last reload; nil if it succeeded

	Loss datadir.Loss // what the last repair of this node could not save
	Gaps api.GapList

	Version         string
	FeatureLevel    uint64
	SyncTime        time.Duration // usual duration of a sync of this node's log
	Stalled         time.Duration // how long the present write of that log has been waiting for the disk
	AwaitingRestart []string      // keys whose new values take effect only with a restart
	OverriddenPath  string        // storage.path of the file, if a flag or a variable selects another directory

	UnreadableFiles map[string]string // by destination, the error of a credential file of this node
	AccessFaults    []failover.Fault  // empty unless this node leads

	Contacts          []cluster.Contact
	CertificateFaults []config.CertificateFault

	Rejections   []listener.Rejection
	Certificates []config.Certificate
	Members      []cluster.NodeStatus
	Reports      map[string]NodeReport // reports of the members that answer, by name of the node

	// Only the leader knows the following facts.
	ingest.Observations
	Rejection         error    // why all writes are rejected, or nil; if they are, nobody knows which sources are silent
	Split             []string // names of the nodes that follow the leader of another cluster
	Groups            []api.GroupStatus
	Registered        map[string]fsm.Destination
	Registering       bool
	Destinations      []egress.Status
	Drops             DropCounts
	Lags              Lags
	Deliveries        map[string]api.DestinationStatus // by name of the destination
	OversizedBacklogs []admission.BacklogExcess
	Shares            admission.Shares
	Fills             []ingest.FillStatus
	Past              Past
	Verifications     []api.Verification

	// OutageGrowth is by how many bytes per second a backlog would grow in an outage. It is 0 if that is not known.
	OutageGrowth float64

	// Elections counts the unplanned elections within ElectionsWindow.
	Elections int

	// ReachableSince has, for each node that the leader can reach, the time since which it has been reachable.
	ReachableSince map[string]time.Time
}

// FindOwn returns the problems that each node finds for itself.
func (l *Observation) FindOwn() []api.Problem { return l.findProblems(nodeProblems) }

// FindAsLeader returns the problems of the whole cluster: this node's (own, from FindOwn), those that only the leader
// can find, and those that the other nodes report. If several nodes' logs are short of space, that is one problem.
func (l *Observation) FindAsLeader(own []api.Problem) []api.Problem {
	found := slices.Concat(own, l.findProblems(clusterProblems))
	for name, report := range l.Reports {
		if name != l.Self {
			found = append(found, report.Problems...)
		}
	}
	return mergeDiskShort(found)
}

// FindWithoutLeader returns the problems of a node that knows no leader: its own (from FindOwn), and one that says why
// it has no leader.
func (l *Observation) FindWithoutLeader(own []api.Problem) []api.Problem {
	return slices.Concat(own, l.findProblems(leaderlessProblems))
}

// Kinds returns the names of all kinds of problems.
func Kinds() []string {
	names := make([]string, len(allProblems))
	for i, k := range allProblems {
		names[i] = k.name
	}
	return names
}

// IsNoMajority reports whether p is the problem of a node that knows no leader.
func IsNoMajority(p api.Problem) bool { return p.Kind == api.KindNoMajority }

// findProblems runs the rules of these kinds, and completes each problem with its kind and severity. A problem is
// critical if it has an Effect, such as lost data or rejected writes, and a warning otherwise.
func (l *Observation) findProblems(kinds []kind) (found []api.Problem) {
	for _, k := range kinds {
		k.find(l, func(p api.Problem) {
			p.Kind, p.Severity = k.name, api.Warning
			if p.Effect != "" {
				p.Severity = api.Critical
			}
			p.Action = l.amendAction(&p)
			found = append(found, p)
		})
	}
	return found
}

// NodeReport is what a node reports about itself. The other nodes receive it in cluster.Info.
type NodeReport struct {
	Problems []api.Problem     `json:"problems"`
	Hashes   map[string]string `json:"hashes"` // hashes of the node's configuration, by key
	Time     time.Time         `json:"time"`
	FullIn   *float64          `json:"full_in_seconds,omitempty"`
	LogLimit *int64            `json:"log_limit_bytes,omitempty"` // see disk.Storage.LogLimit
	// RefusesEntries is true if the node's disk has no room for the leader's entries.
	RefusesEntries bool `json:"refuses_entries,omitempty"`
	failover.Report
}

// ReadReports decodes the reports of the members that answer, by name. A report is empty if a node of another version sends an unknown
// format.
func ReadReports(members []cluster.NodeStatus) map[string]NodeReport {
	reports := map[string]NodeReport{}
	for _, m := range members {
		if !m.Reachable {
			continue
		}
		var report NodeReport
		if json.Unmarshal(m.Info.Extra, &report) != nil {
			report = NodeReport{}
		}
		reports[m.Name] = report
	}
	return reports
}
