package server

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/api/proof"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/server/admin"
	"github.com/highlander-io/highlander/server/admission"
	"github.com/highlander-io/highlander/server/datadir"
	"github.com/highlander-io/highlander/server/datadir/legacy"
	"github.com/highlander-io/highlander/server/disk"
	"github.com/highlander-io/highlander/server/failover"
	"github.com/highlander-io/highlander/server/listener"
	"github.com/highlander-io/highlander/server/status"
	"github.com/highlander-io/highlander/wal"
)

// Options are the settings of a node.
type Options struct {
	Config config.Config
	// ConfigFile is the absolute path of the configuration file, which Reload reads again. It is empty if the node runs without a file.
	ConfigFile string
	// ExpandEnv returns the values for ${NAME} in the configuration file. If it is nil, such texts stay as they are.
	ExpandEnv func(name string) string
	// Overrides applies flags and environment variables to a configuration that was read again.
	Overrides func(*config.Config) error
	// Binary is the path of the highlander command, which the leader runs for verify.every and verify.refill_gaps. Without it,
	// those keys are an error.
	Binary string
	// Rejoin lets a node start that has left its cluster.
	Rejoin  bool
	Version string
	Logger  *slog.Logger
	// Now returns the time; nil: time.Now. Durations are measured by the monotonic part of these times.
	Now func() time.Time
	// Fatal ends the process after a failure with which a node must not go on: a failed write of the log, or an entry of an unknown
	// version. It must not return.
	Fatal func(error)

	seams seams
}

// seams are changes to a node in a build for tests; see seams.go. The released binary cannot set them.
type seams struct {
	cluster []func(*cluster.Options)
	lead    func(context.Context, *Server) error // runs while this node leads
}

// equip sets the seams in a build for tests. It is nil in all other builds.
var equip func(*Options) error

// Server is one node. Open puts it together, Run starts its parts, and stops them when its context ends.
type Server struct {
	options  Options
	config   atomic.Pointer[config.Config]
	logger   *slog.Logger
	registry *prometheus.Registry
	cleanups []cleanup // undo the steps of Open

	dir             *cluster.Dir // has the identity of the node, which `cluster join` changes
	log             *wal.WAL
	storage         *disk.Storage
	reserve         *disk.Reserve
	state           *fsm.FSM
	ingest          *ingest.Handler
	egress          *egress.Egress
	tenantChangedAt proof.TenantChanges
	node            *cluster.Node

	late     late
	reloader *reloader
	gate     *admission.Gate
	limiter  *admission.Limiter
	failover *failover.Node
	reporter *status.Reporter
	finder   *status.Finder
	upkeep   *upkeep
	leases   *admin.LeaseKeeper

	web   *listener.Port
	admin *listener.Port

	// endLead ends lead before Raft stops, so that the last cursors and counters can still be committed. leading has an element while lead
	// runs.
	endLead context.CancelFunc
	leadCtx context.Context
	leading chan struct{}
}

// Config returns the configuration in force.
func (s *Server) Config() *config.Config { return s.config.Load() }

// Status returns the status document.
func (s *Server) Status(ctx context.Context) api.Document { return s.reporter.Status(ctx) }

// updateMargin adapts the part of the log that is kept for cutoffs to the configuration in force, and to the room on the disk.
func (s *Server) updateMargin() {
	running := s.Config()
	s.state.SetMargin(logMargin(running), cutoffBytes(sizedStorage(running), s.storage.State()))
}

// Open builds a node from the files in its data directory. If a step fails, everything that was opened before is closed again.
func Open(ctx context.Context, options Options) (_ *Server, err error) {
	if options.Now == nil {
		options.Now = time.Now
	}
	if err := options.child().Check(&options.Config.Verify); err != nil {
		return nil, err
	}
	if equip != nil {
		if err := equip(&options); err != nil {
			return nil, err
		}
	}
	s := &Server{registry: prometheus.NewRegistry(), leading: make(chan struct{}, 1)}
	s.options, s.logger = options, options.Logger.With("component", "server")
	s.config.Store(&options.Config)
	s.leadCtx, s.endLead = context.WithCancel(context.Background())
	defer func() {
		if err != nil {
			err = errors.Join(explainDamage(err, s.Config()), s.Close())
		}
	}()
	if err := s.openLog(ctx); err != nil {
		return nil, err
	}
	if err := s.openDataPath(); err != nil {
		return nil, err
	}
	if err := s.openCluster(ctx); err != nil {
		return nil, err
	}
	s.buildParts()
	if err := s.openPorts(); err != nil {
		return nil, err
	}
	s.finder = status.NewFinder(s.reporter, s.web)
	s.upkeep = &upkeep{
		members: s.node.Nodes, state: s.state, commit: s.proposer().commit,
		now: s.options.Now, logger: s.logger,
		rejectsWhenFull: func() bool { return s.Config().Storage.WhenFull != config.DropOldest },
	}
	s.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		status.NewCollector(s.reporter, s.web))
	return s, nil
}

// buildParts makes the parts that work with the open cluster, and binds them for those that were built before.
func (s *Server) buildParts() {
	s.reloader = &reloader{
		options: s.options, config: &s.config, ingest: s.ingest, egress: s.egress, updateMargin: s.updateMargin,
		logger: s.logger, storage: s.storage, wanted: s.options.Config.Storage, segmentBytes: segmentBytes(sizedStorage(s.Config())),
	}
	s.reloader.overridden.Store(s.options.findOverriddenPath())
	s.reloader.succeededAt.Store(s.options.Now())
	s.gate = admission.New(admission.Deps{
		Config: s.Config, Identity: s.dir.Identity, Node: s.node, State: s.state, Log: s.log, Storage: s.storage,
		Egress: s.egress, IngestLeads: s.ingest.Leads, Logger: s.logger,
	})
	s.limiter = admission.NewLimiter(s.gate)
	s.failover = failover.New(failover.Deps{
		Config: s.Config, Cluster: s.node, Delivery: s.egress, State: s.state, Now: s.options.Now, Logger: s.logger,
	})
	s.reporter = status.NewReporter(status.Deps{
		Config: s.Config, ConfigFile: s.options.ConfigFile, Version: s.options.Version, Identity: s.dir.Identity,
		TenantChangedAt: s.tenantChangedAt,
		Node:            s.node, State: s.state, Log: s.log, Storage: s.storage, Gate: s.gate, Ingest: s.ingest, Egress: s.egress,
		Reloads: s.reloader, Failover: s.failover, Now: s.options.Now, Logger: s.logger,
		CommitSite: func(ctx context.Context, op *fsm.SiteOp) error { return s.proposer().commit(ctx, op) },
	})
	s.leases = &admin.LeaseKeeper{
		Holders: s.state.Leases, Now: s.options.Now,
		Commit: func(ctx context.Context, op *fsm.LeaseOp) error { return s.proposer().commit(ctx, op) },
	}
	s.late = late{node: s.node, gate: s.gate, reporter: s.reporter, peerRoutes: s.peerRoutes()}
}

// proposer returns the way into the log for ingest, upkeep and admin commands.
func (s *Server) proposer() proposer { return proposer{&s.late, s.reserve} }

// openLog locks the data directory, opens the log, and makes the state, which is still empty.
func (s *Server) openLog(ctx context.Context) error {
	c := s.Config()
	if s.options.Rejoin && len(c.Cluster.Join) == 0 {
		return errors.New("--cluster.rejoin needs cluster.join with the addresses of all nodes: otherwise this node would start a second cluster")
	}
	if err := s.options.checkDataNotMoved(); err != nil {
		return err
	}
	if err := cmp.Or(checkRepairComplete(c.Storage.Path), datadir.CheckFormat(c.Storage.Path)); err != nil {
		return err
	}
	if err := s.completeRepair(ctx); err != nil {
		return err
	}
	dir, err := cluster.OpenDir(c.Storage.Path, cluster.DirOptions{Name: c.Node.ID, Rejoin: s.options.Rejoin, Witness: c.Node.Witness})
	if err != nil {
		return err
	}
	s.onClose("data directory", dir.Close)
	s.dir = dir
	if c.Storage.MaxBytes, err = disk.ResolveMaxBytes(c.Storage); err != nil {
		return err
	}
	if s.options.Config.Storage.MaxBytes == 0 {
		s.logger.Info("storage.max_bytes is not set to a size, so the log's size limit is derived from the size of the disk", "max_bytes", int64(c.Storage.MaxBytes))
	}
	conversion := legacy.Options{SegmentBytes: segmentBytes(sizedStorage(c)), FreeBytes: disk.FreeBytes, Logger: s.logger}
	if err := legacy.Convert(ctx, dir, conversion); err != nil {
		return err
	}
	s.log, err = wal.Open(wal.Options{
		Dir:          filepath.Join(c.Storage.Path, "wal"),
		Held:         s.dir.Identity().HasEntries,
		SegmentBytes: segmentBytes(sizedStorage(c)),
		Logger:       s.options.Logger,
		Registerer:   s.registry,
		Fatal:        s.fatal,

		MayWaitForDisk: s.late.isIrreplaceable,
	})
	if err != nil {
		return err
	}
	s.onClose("log", s.log.Close)
	s.state = fsm.New(fsm.Options{Fatal: s.fatal})
	watched := disk.Options{
		Dir:          c.Storage.Path,
		MaxBytes:     int64(c.Storage.MaxBytes),
		MinFreeBytes: int64(c.Storage.MinFreeBytes),
		Log:          s.log,
		BacklogBytes: func() uint64 { return disk.LargestBacklog(s.state) },
		LimitedBacklogs: func() map[string]disk.LimitedBacklog {
			return disk.LimitedBacklogs(s.state, s.Config().RemoteWrite)
		},
		HasCaughtUp:    func() bool { return s.node != nil && s.node.Ready() == nil },
		MayDrop:        func() bool { return admission.MayDropOldest(s.Config(), s.state.Destinations()) },
		AwaitsDeadline: s.awaitsDeadline,
		NeededBytes:    func() uint64 { return disk.NeededBytes(s.state) },
		RetainedBytes:  func() uint64 { return s.state.Retained().Bytes },
		Logger:         s.options.Logger.With("component", "storage"),
	}
	if c.Node.Witness {
		watched.Witness = s.witnessDisk()
	}
	if s.storage, err = disk.Open(watched, time.Now()); err != nil {
		return err
	}
	s.reserve = disk.NewReserve(s.log, s.storage, segmentBytes(sizedStorage(c)))
	s.updateMargin()
	return nil
}

// openDataPath builds ingest and egress.
func (s *Server) openDataPath() error {
	c := s.Config()
	s.ingest = ingest.New(ingestOptions(c), ingest.Deps{
		State:       s.state,
		Node:        ingestNode{s.proposer(), s.dir},
		Log:         commandLog{s.log},
		Gate:        s.late.checkGate,
		NodeGate:    s.late.checkOutdated,
		GroupGate:   s.late.checkGroupGate,
		StandbyDir:  c.Storage.Path,
		StandbyRoom: s.storage.CheckStandbyRoom,
		StandsIn:    s.needsStandbyCopies(),
		Fatal:       s.fatal,
		Now:         s.options.Now,
		Logger:      s.options.Logger,
		Registerer:  s.registry,
	})
	destinations := EgressDestinations(c)
	notes := readNotes(c, destinations, s.options.Now(), s.logger)
	s.tenantChangedAt = tenantChangedAt(s.state, notes, s.options.Now)
	s.egress = egress.New(egress.Options{
		Notes:              notes,
		State:              s.state,
		Log:                commandLog{s.log},
		Node:               egressNode{&s.late},
		Now:                s.options.Now,
		Logger:             s.options.Logger,
		Registerer:         s.registry,
		Version:            s.options.Version,
		DeadLetterMaxBytes: int64(c.Storage.DeadLetterMaxBytes),
		HasLittleRoom:      s.reserve.IsOnlyReserveLeft,
		LacksBacklog:       c.Node.Witness,
		RegroupBytes:       s.regroupBytes,
	})
	return s.egress.Load(destinations)
}

func (s *Server) openCluster(ctx context.Context) (err error) {
	c := s.Config()
	options := cluster.Options{
		Dir:                s.dir,
		BindAddress:        c.Cluster.BindAddress,
		AdvertiseAddress:   c.Cluster.AdvertiseAddress,
		Join:               c.Cluster.Join,
		TLS:                cluster.TLSFiles(c.Cluster.TLS),
		Insecure:           c.Cluster.Insecure,
		ElectionTimeout:    time.Duration(c.Cluster.ElectionTimeout),
		Log:                s.log,
		FSM:                s.state,
		Floor:              s.state.Floor,
		RecentFrom:         s.recentFrom,
		SnapshotBytes:      snapshotBytes(sizedStorage(c)),
		HoldsBatches:       s.state.HoldsBatches,
		CheckFollowerRoom:  s.reserve.CheckFollower,
		CheckLeaderRoom:    s.reserve.CheckLeader,
		CheckCandidateRoom: s.reserve.CheckCandidate,
		Handler:            http.HandlerFunc(s.late.servePeer),
		Info:               s.late.nodeInfo,
		ReloadedJoin:       func() []string { return s.Config().Cluster.Join },
		Logger:             s.options.Logger,
		Registerer:         s.registry,
		Fatal:              s.fatal,
	}
	for _, change := range s.options.seams.cluster {
		change(&options)
	}
	if s.node, err = cluster.Open(ctx, options); err != nil {
		return err
	}
	s.onClose("cluster", func() error { return runWithin(shutdownTimeout, s.node.Shutdown) }) // after Run, the cluster was stopped already
	return nil
}

// fatal ends the process after a failure from which only a restart recovers.
func (s *Server) fatal(err error) {
	err = explainDamage(err, s.Config())
	s.logger.Error("this process exits because of an error", "err", err)
	s.options.Fatal(err)
}
