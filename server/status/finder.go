package status

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/periodic"
	"github.com/highlander-io/highlander/server/datadir"
	"github.com/highlander-io/highlander/server/listener"
	"github.com/highlander-io/highlander/server/problems"
)

// Finder looks for problems on every node: once a second, or every few seconds if there are many groups.
type Finder struct {
	deps     Deps
	reporter *Reporter
	web      *listener.Port
	started  time.Time

	mu             sync.Mutex // held during an update
	certificates   []config.Certificate
	certificatesAt time.Time // when the files of the certificates were last read
	faults         []config.CertificateFault
	faultsAt       time.Time
	drops          problems.DropCounts
	lags           problems.Lags
	flow           flowMeter
	term           uint64       // in which this node has last led
	level          *uint64      // the feature level when this node was last ready; nil if it never was
	loss           datadir.Loss // of the last repair, until it is acknowledged

	reachable map[string]time.Time // see reachableSince
}

// NewFinder returns a finder that keeps the problems of a reporter up to date. web is the web port of the node.
func NewFinder(reporter *Reporter, web *listener.Port) *Finder {
	f := &Finder{deps: reporter.deps, reporter: reporter, web: web, started: reporter.deps.Now(), flow: newFlowMeter()}
	f.readLoss()
	reporter.readSites()
	return f
}

// readLoss reads which samples the last repair of this node's log could not save, if any.
func (f *Finder) readLoss() {
	var err error
	if f.loss, err = datadir.ReadLoss(f.deps.Config().Storage.Path); err != nil {
		f.deps.Logger.Error("a repair has lost samples, and the record of that loss cannot be read", "err", err)
	}
}

const (
	problemInterval = time.Second
	// certificateInterval is how often the files of certificates are read.
	certificateInterval = time.Minute
	// faultInterval is how often the node checks that it can use its certificates.
	faultInterval = 3 * time.Second
)

// Run looks for problems until ctx is done.
func (f *Finder) Run(ctx context.Context) error {
	var saving sync.WaitGroup // a disk that hangs must not delay the problems
	defer saving.Wait()
	saving.Go(func() { f.reporter.rememberSites(ctx) })
	for range periodic.PacedTicks(ctx, f.reporter.paced(problemInterval)) {
		f.Update()
	}
	return nil
}

// Update looks for problems now. It updates the list of problems, the plots and events of the status page, and the
// report that other nodes read. The leader computes the list for the whole cluster, and a follower copies it. A node
// without a leader lists its own problems, and why it has no leader.
func (f *Finder) Update() {
	f.mu.Lock()
	defer f.mu.Unlock()
	now, p := f.deps.Now(), f.reporter.problems
	l := f.observeThisNode(now)
	own := l.FindOwn()
	f.reporter.own.Store(problems.NodeReport{
		Problems: own, Hashes: f.reporter.hashesOf(l.Config).byKey, Logins: f.loginHashes(l.Config),
		FullIn: api.FiniteOrNil(l.Disk.TimeToFull),
	})
	destinations := f.deps.State.Destinations()
	f.reporter.history.AddPoints(destinations, now)
	if l.Leaderless == nil { // a node that is not ready may still be replaying old drops from its log
		f.drops = f.drops.Update(destinations, now)
		f.recordFeatureLevel(f.deps.State.FeatureLevel(), now)
		groups, _ := f.deps.State.LargestGroups(shownBytesMax)
		f.reporter.flow.Store(f.flow.measure(f.reporter, groups, destinations, now))
	}
	logs := problems.IsNoMajority // each node logs its own no_majority, and the leader logs all other problems
	switch leader, known := f.deps.Node.Leader(); {
	case f.deps.Node.IsLeader():
		f.reporter.view.Store(f.observeCluster(l))
		if term := f.deps.Node.Stats().Term; term != f.term {
			f.term = term
			f.reachable = nil
			f.lags = nil
			p.Inherit(now)
		}
		f.lags = f.lags.Update(l)
		l.Lags = f.lags
		p.Update(p.WithInherited(l.FindAsLeader(own), now), now, false)
		logs = func(api.Problem) bool { return true }
	case !known || leader.UUID == f.deps.Identity().UUID || leader.IsWitness() || l.IsLogBlocked():
		p.UpdateWithoutLeader(l.FindWithoutLeader(own), now)
	default:
		list := f.reporter.view.Load().problems
		if list == nil {
			list = slices.DeleteFunc(slices.Clone(p.Shown()), problems.IsNoMajority)
		}
		p.Update(f.reporter.withoutOwnAbsence(list), now, true)
	}
	p.LogChanges(f.deps.Logger, now, f.isHealthy, logs)
}

// loginHashes returns the logins that are compared with those of the other nodes. A witness without a web configuration
// file has none to compare if it listens on loopback, where the senders cannot reach it.
func (f *Finder) loginHashes(c *config.Config) map[string]string {
	host, _, _ := net.SplitHostPort(c.Web.ListenAddress)
	isLoopback := host == "localhost" || net.ParseIP(host).IsLoopback()
	if c.Node.Witness && c.Web.ConfigFile == "" && isLoopback {
		return nil
	}
	return f.web.LoginHashes()
}

// recordFeatureLevel logs an increase of the feature level, which cannot be undone. The initial level of a new cluster
// does not count as an increase.
func (f *Finder) recordFeatureLevel(level uint64, now time.Time) {
	before := f.level
	f.level = &level
	if before == nil || level <= *before || *before == 0 && !f.deps.State.HoldsBatches() {
		return
	}
	f.deps.Logger.Info("the feature level has risen: releases without the new level can no longer open the data directory",
		"from", *before, "to", level)
	f.reporter.history.AddNote(now, fmt.Sprintf("The feature level has risen from %d to %d: you can no longer roll back to a release without it", *before, level))
}

// isHealthy reports whether subject is a reachable node, or a destination that accepts samples. The end of a problem is
// logged as a recovery only in that case, because a problem also ends when its subject is removed.
func (f *Finder) isHealthy(subject string) bool {
	return f.reporter.view.Load().destinations[subject].State == egress.Up ||
		slices.ContainsFunc(f.deps.Node.Nodes(), func(m cluster.NodeStatus) bool { return m.Name == subject && m.Reachable })
}

// observeThisNode collects the facts that this node knows without asking the leader. They are the input of the rules in
// package problems, whose Observation explains the fields. Certificates are read from disk, so they are cached between
// calls.
func (f *Finder) observeThisNode(now time.Time) *problems.Observation {
	if time.Since(f.certificatesAt) >= certificateInterval {
		f.certificates, f.certificatesAt = f.deps.Config().Certificates(), time.Now()
	}
	if time.Since(f.faultsAt) >= faultInterval {
		f.faults, f.faultsAt = f.deps.Config().CertificateFaults(now), time.Now()
	}
	if f.loss.IsShown(now) { // only a repair writes the file, so reread it only to notice its removal
		f.readLoss()
	}
	return &problems.Observation{
		Loss: f.loss, Gaps: api.NewGapList(api.ShownGaps(f.deps.State, f.deps.Now())),
		Now: now, Self: f.deps.Identity().Name, Config: f.deps.Config(), Disk: f.deps.Storage.State(), NoStandbyRoom: f.deps.Storage.CheckStandbyRoom(),
		Foreign: f.deps.Node.ForeignDialed(), Leaderless: f.deps.Node.Ready(), Certificates: f.certificates,
		Members: f.deps.Node.Nodes(), ConfigFile: f.deps.ConfigFile, Reload: f.deps.Reloads.Failed(),
		Rejections: f.web.Rejections.List(), WebFile: f.web.CheckFile(), Started: f.started,
		CertificateFaults: f.faults, Contacts: f.deps.Node.Contacts(), AwaitingRestart: f.deps.Reloads.AwaitingRestart(),
		UnreadableFiles: f.deps.Failover.UnreadableFiles(), AccessFaults: f.deps.Failover.Faults(),
		SyncTime: f.deps.Log.SyncTime(), Stalled: f.deps.Log.Stalled(), OverriddenPath: f.deps.Reloads.OverriddenPath(),
		Outdated:      f.deps.Gate.CheckOutdated(),
		LacksCopyRoom: f.deps.Ingest.LacksCopyRoom(),
	}
}

// observeCluster adds to l the facts that only the leader knows. It also returns them as the view that followers copy.
// These facts are the sources and their differences as ingest sees them, the state of delivery as egress sees it, why
// writes are rejected, and the other nodes' reports. problems.Observation explains the fields.
func (f *Finder) observeCluster(l *problems.Observation) leaderView {
	groups, _ := f.deps.State.LargestGroups(shownBytesMax)
	l.Fills = f.deps.Ingest.Fills()
	l.Observations = f.deps.Ingest.Observations()
	l.Groups, l.Reports = f.reporter.groupStatus(groups, l.Fills), problems.ReadReports(l.Members)
	facts := f.reporter.Unattended()
	l.Gaps = facts.Gaps()
	l.MarkSilentGroups(f.reporter.isRegular)
	l.Verifications = facts.Verifications()
	observed := make([]observedGroup, len(l.Groups))
	for i := range l.Groups {
		observed[i] = observedPart(&l.Groups[i])
	}
	view := newView(observed, facts.Destinations, nil)
	view.recordCounted(l.Fills)
	l.Deliveries = view.destinations
	l.Split = f.deps.Node.Leadership().SplitNodes()
	l.Registered = map[string]fsm.Destination{}
	for _, d := range f.deps.State.Destinations() {
		l.Registered[d.Name] = d
	}
	l.Registering, l.Destinations, l.Drops = f.deps.Egress.Registering(), f.reporter.deliveryStatus(), f.drops
	l.Rejection, l.OversizedBacklogs, l.Shares = f.deps.Gate.Rejection(), f.deps.Gate.ListOversizedBacklogs(), f.deps.Gate.Shares()
	f.reachable = reachableSince(l.Members, f.reachable, l.Now)
	l.ReachableSince = f.reachable
	l.Elections = f.deps.Node.Elections(problems.ElectionsWindow)
	l.OutageGrowth = f.reporter.flow.Load().growth
	l.Past = f.reporter.history.Read()
	return view
}
