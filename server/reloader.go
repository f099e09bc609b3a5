package server

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/internal/periodic"
	"github.com/highlander-io/highlander/server/disk"
)

// reloader reads the configuration file again and puts it into force.
type reloader struct {
	options      Options
	config       *atomic.Pointer[config.Config] // the configuration in force; only the reloader replaces it
	ingest       *ingest.Handler
	egress       *egress.Egress
	updateMargin func()
	logger       *slog.Logger
	storage      *disk.Storage
	segmentBytes int64 // the size of a segment follows from the limit of the log at the start

	mu          sync.Mutex
	wanted      config.Storage         // has the limit of the log as it is configured, which may depend on the disk
	failed      periodic.Latest[error] // error of the last reload; nil if it succeeded, or if there was none
	succeededAt periodic.Latest[time.Time]
	pending     periodic.Latest[[]string]           // keys whose values in the file are not in force
	warnings    periodic.Latest[[]string]           // of the last successful reload
	effects     periodic.Latest[api.BacklogEffects] // of the last successful reload
	overridden  periodic.Latest[string]             // see Options.findOverriddenPath
}

// Reload reads the configuration file again and puts it into force. A bad file changes nothing: the last good one stays, and the error says
// why.
func (s *Server) Reload() error { return s.reloader.Reload() }

// Failed implements status.Reloads.
func (r *reloader) Failed() error { return r.failed.Load() }

// SucceededAt implements status.Reloads.
func (r *reloader) SucceededAt() time.Time { return r.succeededAt.Load() }

// AwaitingRestart implements status.Reloads.
func (r *reloader) AwaitingRestart() []string { return r.pending.Load() }

// OverriddenPath implements status.Reloads.
func (r *reloader) OverriddenPath() string { return r.overridden.Load() }

// Reload does what Server.Reload promises.
func (r *reloader) Reload() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	err := r.reload()
	r.failed.Store(err)
	if err != nil {
		r.logger.Error("reload failed, the last valid configuration stays in effect", "err", err)
		return err
	}
	r.succeededAt.Store(r.options.Now())
	return nil
}

// serveReload reloads for `highlander config reload`.
func (r *reloader) serveReload(w http.ResponseWriter, _ *http.Request) {
	fail := func(text string) { api.Respond(w, http.StatusConflict, map[string]string{"error": text}) }
	if r.options.ConfigFile == "" {
		fail("there is nothing to reload: the node was started without --config.file")
		return
	}
	before := r.config.Load()
	if err := r.Reload(); err != nil {
		fail("the reload failed, and the last valid configuration stays in effect: " + strings.ReplaceAll(err.Error(), "\n", "; "))
		return
	}
	api.Respond(w, http.StatusOK, api.Reload{
		File: r.options.ConfigFile, Warnings: r.warnings.Load(), NeedsRestart: r.AwaitingRestart(), BacklogEffects: r.effects.Load(),
		Changed: new(!reflect.DeepEqual(before, r.config.Load())), // the hash omits secrets and this node's own keys
	})
}

func describeEffects(found egress.Effects) (effects api.BacklogEffects) {
	for _, change := range found.NewURLs {
		effects.NewURLs = append(effects.NewURLs, api.NewURL(change))
	}
	for _, move := range found.Moved {
		effects.Moved = append(effects.Moved, api.MovedSeries(move))
	}
	return effects
}

func (r *reloader) reload() error {
	if r.options.ConfigFile == "" {
		r.logger.Warn("there is nothing to reload: the node was started without --config.file")
		return nil
	}
	next, warnings, err := config.Load(r.options.ConfigFile, r.options.ExpandEnv)
	if err != nil {
		return err
	}
	if r.options.Overrides != nil {
		if err := r.options.Overrides(&next); err != nil {
			return err
		}
	}
	if err := next.CheckReload(); err != nil {
		return err
	}
	if err := r.options.child().Check(&next.Verify); err != nil {
		return err
	}
	if next.RemoteWrite == nil && len(r.config.Load().RemoteWrite) > 0 { // writes would be accepted, and none delivered
		return fmt.Errorf("%s: remote_write is missing, so the file may be truncated: to remove all destinations, write remote_write: []",
			r.options.ConfigFile)
	}
	wanted, limit, err := r.chooseLimit(next.Storage)
	if err != nil {
		return err
	}
	destinations := EgressDestinations(&next)
	effects := r.egress.Preview(context.Background(), destinations) // before the backlogs start to drain
	if err := r.egress.Reload(destinations); err != nil {
		return err
	}
	r.effects.Store(describeEffects(effects))
	for _, text := range effects.Warnings {
		warnings = append(warnings, config.Warning{Text: text})
	}
	running := applicableConfig(r.config.Load(), next)
	running.Storage.MaxBytes = limit
	r.ingest.Reload(ingestOptions(&running))
	started := applicableConfig(&r.options.Config, next) // running has a derived storage.max_bytes, which the file does not have
	started.Storage = wanted
	started.Storage.WhenFull = running.Storage.WhenFull
	started.Storage.Retention = running.Storage.Retention
	r.pending.Store(started.DifferingSettings(&next))
	if keys := findRestartSections(&started, &next); len(keys) > 0 {
		r.logger.Warn("changes in these sections of the configuration file need a restart", "sections", strings.Join(keys, ", "))
	}
	var texts []string
	for _, warning := range append(warnings, next.Warnings()...) {
		r.logger.Warn("the configuration has a warning", "warning", warning.String())
		texts = append(texts, warning.String())
	}
	r.warnings.Store(texts)
	r.overridden.Store(r.options.findOverriddenPath())
	r.wanted = wanted
	r.applyConfig(&running)
	r.awaitDelivery()
	r.logger.Info("configuration reloaded", "file", r.options.ConfigFile, "config_hash", running.Hash())
	return nil
}

// awaitDelivery waits until delivery follows the new configuration, so that a sample that is written after a reload is not
// sent with the old URL or the old relabelling rules.
func (r *reloader) awaitDelivery() {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	if err := r.egress.AwaitChanges(ctx); err != nil {
		r.logger.Warn("delivery has not switched to the reloaded configuration yet", "err", err)
	}
}

const (
	// segmentsMin is the minimum number of segments that a reloaded limit must have room for. The log frees space only
	// in whole segments, and the segment size changes only with a restart.
	segmentsMin = 16
	// limitStep keeps a limit that is derived from the disk from following every change in free space. The limit is
	// raised only if it would grow by more than 1/limitStep.
	limitStep = 64
)

// chooseLimit returns the size limit of the write-ahead log after a reload, and the storage settings that it is
// computed from. next has the reloaded settings, and r.wanted the settings behind the current limit. Keys that a reload
// cannot change keep their values from startup.
//
// The current limit stays if its settings are unchanged, or if the new limit would hold fewer than segmentsMin segment
// files. The log frees space only in whole segments, and their size changes only with a restart.
func (r *reloader) chooseLimit(next config.Storage) (wanted config.Storage, limit config.Bytes, err error) {
	started := r.options.Config.Storage
	next.Path = started.Path
	next.MinFreeBytes = started.MinFreeBytes
	next.MaxShare = started.MaxShare
	next.DeadLetterMaxBytes = started.DeadLetterMaxBytes
	if limit, err = r.storage.LimitFor(next); err != nil {
		return wanted, 0, err
	}
	inForce := r.config.Load().Storage.MaxBytes
	isSame := next.MaxBytes == r.wanted.MaxBytes && next.ShareOfDisk() == r.wanted.ShareOfDisk()
	isTooSmall := r.segmentBytes > disk.SegmentBytesMin && int64(limit) < segmentsMin*r.segmentBytes
	if isSame || isTooSmall {
		return r.wanted, inForce, nil
	}
	return next, limit, nil
}

// raiseLimitIfDiskGrew raises a limit that is derived from the disk, after the volume was enlarged or other files were
// deleted. It never lowers the limit, because storage.min_free_bytes protects a disk that is filling up.
func (r *reloader) raiseLimitIfDiskGrew() {
	if !r.mu.TryLock() { // the checks of the disk must not wait for a reload
		return
	}
	defer r.mu.Unlock()
	running := *r.config.Load()
	inForce := running.Storage.MaxBytes
	limit, err := r.storage.LimitFor(r.wanted)
	if err != nil || limit <= inForce+inForce/limitStep { // the check of the disk reports an error
		return
	}
	running.Storage.MaxBytes = limit
	r.applyConfig(&running)
	r.logger.Info("the disk has more space, so the log's size limit was raised", "max_bytes", int64(limit))
}

// applyConfig makes running the configuration in force. It passes on the log's size limit, and the margin: how much of
// the recent log is kept for a switch between the servers of an HA pair.
func (r *reloader) applyConfig(running *config.Config) {
	r.config.Store(running)
	r.storage.SetMaxBytes(int64(running.Storage.MaxBytes))
	r.updateMargin()
}
