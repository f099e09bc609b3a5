package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/internal/periodic"
	"github.com/highlander-io/highlander/server/admission"
	"github.com/highlander-io/highlander/server/disk"
)

// Limits for the steps of a stop. Together they stay below the 3 s that SRV-2 promises with the default election timeout.
const (
	drainTimeout    = 600 * time.Millisecond
	quiesceTimeout  = 400 * time.Millisecond
	leadTimeout     = 500 * time.Millisecond
	shutdownTimeout = 1000 * time.Millisecond
	farewellTimeout = 200 * time.Millisecond
	stopTimeout     = drainTimeout + quiesceTimeout + leadTimeout + shutdownTimeout + farewellTimeout
)

// transferTimeout returns how long a node that stops may take to transfer the leadership. If it gave up sooner than Raft does,
// the other nodes would wait out an election timeout before they accept writes again.
func transferTimeout(c *config.Config) time.Duration {
	return max(shutdownTimeout, time.Duration(c.Cluster.ElectionTimeout))
}

// Run serves until ctx ends or something fails, then stops in order and closes everything. Its error is nil after an orderly stop.
func (s *Server) Run(ctx context.Context) error {
	// running is the context of all parts. It ends after ctx, because the parts are needed for an orderly stop.
	running, stop := context.WithCancelCause(context.Background())
	defer stop(nil)
	group, running := errgroup.WithContext(running)
	group.Go(func() error { return s.web.Serve(s.Config().Web.ConfigFile, s.logger) })
	group.Go(func() error { return s.admin.Serve("", s.logger) })
	group.Go(func() error { return s.watchDisk(running) })
	group.Go(func() error { return s.limiter.Compact(running, s.updateMargin) })
	if !s.Config().Node.Witness { // both prepare a node for leading
		group.Go(func() error { return s.ingest.Follow(running) })
		group.Go(func() error { return s.failover.Run(running) })
	}
	group.Go(func() error { return s.finder.Run(running) })
	group.Go(func() error { return s.reporter.FollowLeader(running) })
	group.Go(func() error {
		defer stop(nil) // a node that has left its cluster stops without an error
		if err := s.node.Run(running, s.lead); !errors.Is(err, cluster.ErrLeft) {
			return err
		}
		s.logger.Info("this node has left its cluster")
		return nil
	})
	group.Go(func() error {
		select {
		case <-ctx.Done():
		case <-running.Done():
		}
		defer stop(nil)
		return s.stop()
	})
	s.logger.Info("node started", "node", s.dir.Identity().Name, "uuid", s.dir.Identity().UUID, "version", s.options.Version,
		"web", s.web.Address(), "config_hash", s.Config().Hash())
	err := group.Wait()
	return errors.Join(explainDamage(err, s.Config()), s.Close())
}

// watchDisk checks the disk again and again, and closes or opens the gate for writes.
func (s *Server) watchDisk(ctx context.Context) error {
	wasReady := false
	for now := range periodic.BusyTicks(ctx, disk.CheckInterval, s.gate.Changed) {
		if !wasReady { // the node is still reading an old backlog from its log or from the leader, which is no growth
			wasReady = s.node.Ready() == nil
			s.storage.ForgetGrowth()
		}
		s.reloader.raiseLimitIfDiskGrew()
		if err := s.storage.Check(now); err != nil {
			return err
		}
		s.gate.Update()
	}
	return nil
}

// lead does the work of a leader. It returns when ctx ends, or when the server stops.
func (s *Server) lead(ctx context.Context) {
	s.leading <- struct{}{}
	defer func() { <-s.leading }()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(s.leadCtx, func() { cancel(admission.ErrStopping) })()

	if !s.upkeep.awaitBaseLevel(ctx) {
		return
	}
	s.gate.Update() // this node has just applied the whole log, so earlier results may be out of date
	retainer := s.retainer()
	// Until the first retention is committed, refused samples are not held. With storage.retention, the retainer must
	// see a backlog before its delivery begins.
	if s.state.Retained().From == 0 || retainer.Duration() > 0 {
		retainer.Update(ctx)
	}
	s.finder.Update()

	recorder := s.recorder()
	var group sync.WaitGroup
	duty := func(name string, run func(context.Context) error) {
		group.Go(func() {
			if err := run(ctx); err != nil && ctx.Err() == nil {
				s.fatal(fmt.Errorf("%s ended: %w", name, err))
			}
		})
	}
	duty("admission", s.ingest.Lead)
	duty("delivery", s.egress.Lead)
	duty("unconfirmed backlogs", s.egress.ListUnconfirmed)
	duty("reports", func(ctx context.Context) error { return s.egress.ReportToCentres(ctx, s.reporter.DescribeSite) })
	duty("room", s.limiter.RunOnLeader)
	duty("failover", s.failover.RunOnLeader)
	duty("retention", retainer.RunOnLeader)
	duty("history", recorder.RunOnLeader)
	duty("repair", s.listRepairLoss)
	duty("leases", s.leases.RunOnLeader)
	duty("unattended runs", s.runner().RunOnLeader)
	duty("upkeep", s.upkeep.runOnLeader)
	if s.options.seams.lead != nil {
		duty("seam", func(ctx context.Context) error { return s.options.seams.lead(ctx, s) })
	}
	group.Wait()
}

// stop ends the work of this node in order. New writes are rejected, and writes in progress finish. The leader's last cursors and counters
// are committed, and another node gets the leadership. Each step has a time limit.
func (s *Server) stop() error {
	began := time.Now()
	s.gate.Stop()
	for _, step := range []struct {
		name  string
		limit time.Duration
		run   func(context.Context) error
	}{
		{"write requests", drainTimeout, s.ingest.Drain},
		{"deliveries", quiesceTimeout, s.egress.Quiesce},
		{"tasks of the leader", leadTimeout, s.stopLeading},
		{"raft", transferTimeout(s.Config()), s.node.Shutdown}, // if Shutdown takes longer, Run still waits for its end
	} {
		if err := runWithin(step.limit, step.run); err != nil {
			s.logger.Warn("a step of the shutdown took too long; the shutdown continues, and no accepted sample is lost", "step", step.name, "err", err)
		}
	}
	// If `cluster leave` has caused this stop, that command still waits for its answer. It gets the time that the other steps have left
	// over.
	return errors.Join(s.web.ShutDown(farewellTimeout), s.admin.ShutDown(max(farewellTimeout, stopTimeout-time.Since(began))))
}

// stopLeading ends the work of a leader, and returns when lead has returned.
func (s *Server) stopLeading(ctx context.Context) error {
	s.endLead()
	select {
	case s.leading <- struct{}{}:
		<-s.leading
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// cleanup undoes a step of Open.
type cleanup struct {
	name string
	run  func() error
}

func (s *Server) onClose(name string, run func() error) {
	s.cleanups = append(s.cleanups, cleanup{name, run})
}

// Close closes everything that Open has opened, the last one first. An error does not stop it. Run calls it at its end.
func (s *Server) Close() (failed error) {
	s.endLead()
	for _, step := range slices.Backward(s.cleanups) {
		s.logger.Debug("stopping: the next step begins", "step", step.name)
		if err := step.run(); err != nil {
			failed = errors.Join(failed, fmt.Errorf("close %s: %w", step.name, err))
		}
	}
	s.cleanups = nil
	return failed
}

func runWithin(limit time.Duration, step func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	return step(ctx)
}
