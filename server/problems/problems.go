package problems

import (
	"encoding/json"
	"fmt"
	"hash/fnv"
	"regexp"
	"slices"
	"strings"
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

// kind is a kind of problem with its rule. Its properties are in its row of api.Traits. find leaves a problem's Kind and
// Severity empty. It sets Since only if the problem began before it first appears in the list.
type kind struct {
	name string
	find func(l *Observation, report func(api.Problem))
}

var (
	// nodeProblems are the kinds that each node finds for itself.
	nodeProblems = []kind{
		{"certificate_expires", findCertificateExpires},
		{"certificate_unusable", findCertificateUnusable},
		{api.KindDiskShort, findDiskShort},
		{"disk_slow", findDiskSlow},
		{"join_unconfigured", findJoinUnconfigured},
		{kindCannotDeliver, findCannotDeliver},
		{"node_outdated", findNodeOutdated},
		{"reload_failed", findReloadFailed},
		{"repair_lost_samples", findRepairLostSamples},
		{"requests_rejected", findRequestsRejected},
		{"restart_needed", findRestartNeeded},
		{"storage_path_overridden", findStoragePathOverridden},
	}
	// clusterProblems are the kinds that the leader finds in the cluster.
	clusterProblems = []kind{
		{"clock_differs", findClockDiffers},
		{"cluster_split", findClusterSplit},
		{"configuration_differs", findConfigurationDiffers},
		{"counters_differ", findCountersDiffer},
		{api.KindDestinationBehind, findDestinationBehind},
		{"destination_blocked", findDestinationBlocked},
		{"destination_down", findDestinationDown},
		{api.KindDestinationGap, findDestinationGap},
		{"destination_unconfigured", findDestinationUnconfigured},
		{"elections_frequent", findElectionsFrequent},
		{"fills_limited", findFillsLimited},
		{"gap_given_up", findGapGivenUp},
		{"group_gap", findGroupGap},
		{"group_lacks_up", findGroupLacksUp},
		{api.KindWithoutStandby, findGroupWithoutStandby},
		{"leader_overloaded", findLeaderOverloaded},
		{"node_behind", findNodeBehind},
		{"node_down", findNodeDown},
		{"paths_differ", findPathsDiffer},
		{"path_silent", findPathSilent},
		{"samples_dropped", findSamplesDropped},
		{"samples_too_old", findSamplesTooOld},
		{"sender_option_ignored", findSenderOptionIgnored},
		{"series_merged", findSeriesMerged},
		{"series_refused", findSeriesRefused},
		{"share_used_up", findShareUsedUp},
		{"site_silent", findSiteSilent},
		{"source_behind", findSourceBehind},
		{"source_partial", findSourcePartial},
		{"source_twice", findSourceTwice},
		{"source_unnamed", findSourceUnnamed},
		{"sources_differ", findSourcesDiffer},
		{"sources_limited", findSourcesLimited},
		{"standby_withheld", findStandbyWithheld},
		{"stream_deduplication", findStreamDeduplication},
		{"tenant_overridden", findTenantOverridden},
		{"tenant_refused", findTenantRefused},
		{"too_few_full_nodes", findTooFewFullNodes},
		{"verify_findings", findVerifyFindings},
		{"verify_overdue", findVerifyOverdue},
		{"window_differs", findWindowDiffers},
		{"regrouping_limited", findRegroupingLimited},
	}
	// leaderlessProblems are the kinds that a node without a leader finds.
	leaderlessProblems = []kind{
		{api.KindNoMajority, findNoMajority},
	}
)

var allProblems = slices.Concat(nodeProblems, clusterProblems, leaderlessProblems)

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
	// Logins has config.WebFile.LoginHashes. It is not a part of Hashes, because older releases do not report it.
	Logins map[string]string `json:"logins,omitempty"`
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

// causeOf returns a value for api.Problem.Cause. situation names the case of a rule, and facts are whatever else must
// be equal for one problem to stand for another, such as the figures in its advice. The facts are hashed, because
// they may be long.
func causeOf(situation string, facts ...string) string {
	hash := fnv.New64a()
	_, _ = fmt.Fprintf(hash, "%q", facts) // a hash never fails
	return fmt.Sprintf("%s-%x", situation, hash.Sum64())
}

// figures matches numbers, such as ports and durations. Its group keeps the status of a failed HTTP request.
var figures = regexp.MustCompile(`\b([45]\d\d)\b|\d+`)

// commonPart returns an error without the parts that differ between the destinations of one storage: the destination's
// name and URL, and figures.
func (l *Observation) commonPart(err, destination string) string {
	if i := slices.IndexFunc(l.Destinations, func(d egress.Status) bool { return d.Name == destination }); i >= 0 {
		err = strings.ReplaceAll(err, l.Destinations[i].URL, "")
	}
	return figures.ReplaceAllString(api.ReplaceName(err, destination, "", -1), "$1")
}

// restartFirst returns an action that advises changing a configuration key. If the operator has already changed the
// key, and that needs a restart, the result first advises the restart.
func (l *Observation) restartFirst(key, action string) string {
	if !slices.Contains(l.AwaitingRestart, key) {
		return action
	}
	return fmt.Sprintf("Restart %s, so that its new %s takes effect. If that is not enough: %s", l.Self, key, action)
}
