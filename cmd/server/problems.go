package server

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/cmd/server/port"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
)

// Problem is something that an operator should know now. Status, page, log and the metric highlander_problem show one list of them, which
// is the same on every node:
//
//	nodeProblems, on every node ─▶ leader: with clusterProblems, one list ─▶ every node shows it
//	           (cluster.Info)                                      (its status)
//
// A node that knows no leader shows its own problems, and the problem no_majority.
type Problem struct {
	Kind     string    `json:"kind"`
	Severity string    `json:"severity"` // Critical if Effect is set, else Warning
	Since    time.Time `json:"since"`
	Text     string    `json:"text"`
	Action   string    `json:"action"`
	// Detail has the figures, which change while the problem lasts.
	Detail string `json:"detail,omitempty"`
	// Subject is the node, destination or source that the problem is about. Text may change while a problem lasts; its kind and its subject
	// do not.
	Subject string `json:"subject,omitempty"`
	// Effect says why a problem is critical. It is empty for a warning.
	Effect string `json:"effect,omitempty"`
}

// Severities of a problem.
const (
	Critical = "critical" // writes are rejected, or data is lost or soon will be
	Warning  = "warning"
)

// Effects of critical problems.
const (
	WritesRejected = "writes_rejected"
	DataLost       = "data_lost"
	DataAtRisk     = "data_at_risk" // data will soon be lost
)

// kind is one kind of problems. To add one, write its function find, and add it to one of the lists below. find leaves Kind and Severity of
// a problem empty. It sets Since only if the problem is older than its first appearance in the list.
type kind struct {
	name string
	find func(l *observation, report func(Problem))
	// ended is the log line for the end of a problem, if its node or destination works again. Otherwise the log repeats the text of the
	// problem, for example when the node was removed.
	ended string
}

var (
	// nodeProblems are the kinds that each node finds for itself.
	nodeProblems = []kind{
		{"certificate_expires", findCertificateExpires, ""},
		{kindDiskShort, findDiskShort, "the log of %s has room again"},
		{"join_unconfigured", findJoinUnconfigured, ""},
		{"reload_failed", findReloadFailed, "%s has read its configuration file"},
		{kindRejected, findRequestsRejected, ""},
	}
	// clusterProblems are the kinds that the leader finds in the cluster.
	clusterProblems = []kind{
		{"clock_differs", findClockDiffers, ""},
		{"cluster_split", findClusterSplit, ""},
		{"configuration_differs", findConfigurationDiffers, ""},
		{"counters_differ", findCountersDiffer, ""},
		{"destination_behind", findDestinationBehind, "%s keeps up again"},
		{"destination_blocked", findDestinationBlocked, "%s takes samples again"},
		{"destination_down", findDestinationDown, "%s takes samples again"},
		{kindUnconfigured, findDestinationUnconfigured, ""},
		{"group_without_standby", findGroupWithoutStandby, ""},
		{"node_down", findNodeDown, "%s is back"},
		{kindDropped, findSamplesDropped, ""},
		{kindTooOld, findSamplesTooOld, ""},
		{"series_refused", findSeriesRefused, ""},
		{"share_used_up", findShareUsedUp, "the log has room for %s again"},
		{"source_behind", findSourceBehind, ""},
		{"source_partial", findSourcePartial, ""},
		{kindSourceTwice, findSourceTwice, ""},
		{kindSourceUnnamed, findSourceUnnamed, ""},
		{"tenant_refused", findTenantRefused, ""},
	}
	// leaderlessProblems are the kinds that a node without a leader finds.
	leaderlessProblems = []kind{
		{kindNoMajority, findNoMajority, "%s knows a leader again"},
	}
)

// allProblems are all kinds of problems.
var allProblems = slices.Concat(nodeProblems, clusterProblems, leaderlessProblems)

// Other code treats these kinds of problems as special cases, so their names are constants.
const (
	kindDiskShort     = "disk_short"
	kindUnconfigured  = "destination_unconfigured"
	kindNoMajority    = "no_majority"
	kindRejected      = "requests_rejected"
	kindDropped       = "samples_dropped"
	kindTooOld        = "samples_too_old"
	kindSourceTwice   = "source_twice"
	kindSourceUnnamed = "source_unnamed"
)

// observation holds the facts of one moment. Problems are found in them.
type observation struct {
	now     time.Time
	started time.Time // when this node started
	self    string    // name of this node
	config  *config.Config
	disk    diskState

	noStandbyRoom error // why the disk has no room for the standby buffer; nil if it has

	configFile string // path of the configuration file; empty if the node runs without one

	foreign    error // another cluster takes this node for one of its own nodes; nil if none does
	leaderless error // why this node is not ready: no leader is known, or the node has not caught up with it; nil if it is ready
	webFile    error // why the web port cannot use web.config_file; nil if it can
	reload     error // error of the last reload; nil if it succeeded

	rejections   []port.Rejection
	certificates []config.Certificate
	members      []cluster.NodeStatus
	reports      map[string]nodeReport // reports of the members that answer, by name of the node

	// Only the leader knows the following facts.
	rejection             error    // why all writes are rejected, or nil; if they are, nobody knows which sources are silent
	split                 []string // names of the nodes that follow the leader of another cluster
	groups                []GroupStatus
	registered            map[string]fsm.Destination
	registering           bool
	destinations          []egress.Status
	drops                 dropCounts
	view                  leaderView
	listOversizedBacklogs []backlogExcess
	shares                shares
	partials              []ingest.PartialSource
	nameConflicts         []ingest.NameConflict
	past                  past
}

// findProblems looks for problems of these kinds.
func (l *observation) findProblems(kinds []kind) (found []Problem) {
	for _, k := range kinds {
		k.find(l, func(p Problem) {
			p.Kind, p.Severity = k.name, Warning
			if p.Effect != "" {
				p.Severity = Critical
			}
			found = append(found, p)
		})
	}
	return found
}

// problemFinder looks for problems once a second, on every node.
type problemFinder struct {
	*core
	gate     *gate
	reporter *reporter
	reloader *reloader
	history  *history
	web      *port.Port
	started  time.Time

	mu             sync.Mutex // held during an update
	problems       *problemList
	certificates   []config.Certificate
	certificatesAt time.Time // when the files of the certificates were last read
	drops          dropCounts
}

const (
	problemInterval = time.Second
	// certificateInterval is how often the files of certificates are read.
	certificateInterval = time.Minute
)

func (f *problemFinder) run(ctx context.Context) error {
	for range pacedTicks(ctx, problemInterval) {
		f.update()
	}
	return nil
}

// update looks for problems now. It updates the list of problems, the plots and events of the status page, and the report that other nodes
// read.
func (f *problemFinder) update() {
	f.mu.Lock()
	defer f.mu.Unlock()
	now, p := f.options.Now(), f.problems
	l := f.observeThisNode(now)
	own := l.findProblems(nodeProblems)
	f.reporter.own.Store(nodeReport{Problems: own, Hashes: l.config.Hashes(), FullIn: finiteOrNil(l.disk.timeToFull)})
	destinations := f.state.Destinations()
	f.history.addPoints(destinations, now)
	if l.leaderless == nil { // a node that is not ready may still read old drops from its log, which are no news
		f.drops = f.drops.update(destinations, now)
	}
	logs := isNoMajority // each node logs its own no_majority, and the leader logs all other problems
	switch leader, known := f.node.Leader(); {
	case f.node.IsLeader():
		f.observeCluster(l)
		f.reporter.view.Store(l.view)
		found := slices.Concat(own, l.findProblems(clusterProblems))
		for name, report := range l.reports {
			if name != l.self {
				found = append(found, report.Problems...)
			}
		}
		p.update(mergeDiskShort(found), now, false)
		logs = func(Problem) bool { return true }
	case !known || leader.UUID == f.dir.Identity().UUID:
		p.update(slices.Concat(own, l.findProblems(leaderlessProblems)), now, false)
		p.keepAllOpen(now)
	default:
		list := f.reporter.view.Load().problems
		if list == nil {
			list = slices.DeleteFunc(slices.Clone(p.list()), isNoMajority)
		}
		p.update(list, now, true)
	}
	p.logChanges(f.logger, now, f.isHealthy, logs)
}

func isNoMajority(p Problem) bool { return p.Kind == kindNoMajority }

// isHealthy says whether subject is a node that answers, or a destination that takes samples.
func (f *problemFinder) isHealthy(subject string) bool {
	return f.reporter.view.Load().destinations[subject].State == egress.Up ||
		slices.ContainsFunc(f.node.Nodes(), func(m cluster.NodeStatus) bool { return m.Name == subject && m.Reachable })
}

// observeThisNode collects the facts that this node knows without asking the leader.
func (f *problemFinder) observeThisNode(now time.Time) *observation {
	if time.Since(f.certificatesAt) >= certificateInterval {
		f.certificates, f.certificatesAt = f.Config().Certificates(), time.Now()
	}
	return &observation{
		now: now, self: f.dir.Identity().Name, config: f.Config(), disk: f.storage.State(), noStandbyRoom: f.storage.CheckStandbyRoom(),
		foreign: f.node.ForeignDialed(), leaderless: f.node.Ready(), certificates: f.certificates,
		members: f.node.Nodes(), configFile: f.options.ConfigFile, reload: f.reloader.failed.Load(),
		rejections: f.web.Rejections.List(), webFile: f.web.CheckFile(), started: f.started,
	}
}

// observeCluster adds the facts that only the leader knows.
func (f *problemFinder) observeCluster(l *observation) {
	groups, _ := f.state.LargestGroups(shownBytesMax)
	l.groups, l.reports = f.reporter.groupStatus(groups), readReports(l.members)
	l.view = newView(l.groups, f.reporter.destinationStatus(), nil)
	l.split = f.node.Leadership().SplitNodes()
	l.registered = map[string]fsm.Destination{}
	for _, d := range f.state.Destinations() {
		l.registered[d.Name] = d
	}
	l.registering, l.destinations, l.drops = f.egress.Registering(), f.egress.Status(), f.drops
	l.rejection, l.listOversizedBacklogs, l.shares = f.gate.rejection.Load(), f.gate.listOversizedBacklogs(), f.gate.shares.Load()
	l.partials, l.nameConflicts, l.past = f.ingest.PartialSources(), f.ingest.NameConflicts(), f.history.read()
}

// nodeReport is the report of a node about itself. The other nodes get it with cluster.Info.
type nodeReport struct {
	Problems []Problem         `json:"problems"`
	Hashes   map[string]string `json:"hashes"` // hashes of the node's configuration, by key
	Time     time.Time         `json:"time"`
	FullIn   *float64          `json:"full_in_seconds,omitempty"`
}

// readReports decodes the reports of the members that answer, by name. A report is empty if a node of another version sends an unknown
// format.
func readReports(members []cluster.NodeStatus) map[string]nodeReport {
	reports := map[string]nodeReport{}
	for _, m := range members {
		if !m.Reachable {
			continue
		}
		var report nodeReport
		if json.Unmarshal(m.Info.Extra, &report) != nil {
			report = nodeReport{}
		}
		reports[m.Name] = report
	}
	return reports
}
