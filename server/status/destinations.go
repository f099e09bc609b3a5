package status

import (
	"context"
	"maps"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/periodic"
	"github.com/highlander-io/highlander/server/admission"
	"github.com/highlander-io/highlander/server/datadir"
)

// sampleSearchMax limits how many entries are read to find the first samples of a backlog.
const sampleSearchMax = 4096

// oldestWaitingSample returns the oldest timestamp in the first batch with samples that a destination waits for. It
// returns the zero time if there is none, or if the log cannot tell.
func (r *Reporter) oldestWaitingSample(d *fsm.Destination) time.Time {
	if d.Backlog.Samples == 0 {
		return time.Time{}
	}
	lowest, _, _ := d.LowestCursor()
	reader := r.deps.Log.Reader(lowest.Cursor + 1)
	defer reader.Close()
	for {
		entry, err := reader.Next(min(r.deps.State.Applied(), lowest.Cursor+sampleSearchMax))
		if err != nil {
			return time.Time{}
		}
		if entry.Type != raft.LogCommand || r.deps.State.NotAccepted(entry.Index) {
			continue
		}
		if b, err := fsm.DecodeBatch(entry.Data); err == nil && b.Counts.Samples() > 0 {
			// JSON has only the years 0 to 9999, and a sender may write any timestamp.
			return time.UnixMilli(min(max(b.Counts.MinTime, 1), r.deps.Now().UnixMilli())).UTC()
		}
	}
}

// describeOvertaken describes the part of a backlog that newer samples have overtaken because of newest_first, or
// returns nil. From and To enclose that part, and FreshSeconds is how far the storage is behind with the newer samples.
// While the destination is up, it estimates how long sending the overtaken part will take.
func describeOvertaken(o *egress.Overtaken, d *api.DestinationStatus, now time.Time) *api.Overtaken {
	if o == nil {
		return nil
	}
	part := &api.Overtaken{Samples: o.Samples, From: o.From.UTC(), To: o.To.UTC(), FreshSeconds: max(now.Sub(o.FreshTo), 0).Seconds()}
	if d.State == egress.Up && d.SamplesPerSecond > 0 {
		part.DoneInSeconds = max(1, float64(o.Samples)/float64(d.SamplesPerSecond))
	}
	return part
}

func addCompression(link *api.Link, c egress.Compression) {
	link.CompressionNote = c.Note
	link.BytesPerSample = c.BytesPerSample
	if c.IsCompact {
		link.Compression = config.CompressionCompact
	} else if c.Note != "" {
		link.Compression = config.CompressionAuto
	}
}

// describeReplay returns the running or last replay of a destination, or nil. failure is why it makes no progress.
func describeReplay(d *fsm.Destination, failure string) *api.ReplayStatus {
	if d.Replay.Index == 0 {
		return nil
	}
	at, running := d.ReplayCursor()
	status := &api.ReplayStatus{
		ID: d.Replay.Index, Running: running, StartedAt: timeOf(d.Replay.Started), Samples: d.Replay.Total.Samples,
		Remaining: at.Backlog.Samples, Delivered: d.Replay.Delivered, DeadLetter: d.Replay.DeadLetter, Dropped: d.Replay.Dropped,
	}
	if running {
		status.Error = failure
	}
	return status
}

// describeHeld returns the samples that wait for a replay to a destination, or nil.
func (r *Reporter) describeHeld(d *fsm.Destination) *api.HeldSamples {
	held := d.Held()
	if held.Samples == 0 {
		return nil
	}
	held.Until += admission.ExtraHold(r.deps.State).Milliseconds()
	return &api.HeldSamples{Samples: held.Samples, Until: timeOf(held.Until), OldestAt: r.deps.Egress.OldestHeld(d).UTC()}
}

// TenantChangedAt returns when this node saw a destination get another tenant, in Unix milliseconds, or 0.
func (r *Reporter) TenantChangedAt(destination string) int64 {
	if at := r.tenants.Load()[destination].ChangedAt; at <= r.deps.Now().UnixMilli() { // otherwise a clock was ahead
		return at
	}
	return 0
}

// updateTenants returns known with the tenants of a configuration. A destination that the configuration lacks keeps
// its entry, because it may be put back with another tenant.
func updateTenants(known map[string]datadir.Tenant, c *config.Config, now time.Time) map[string]datadir.Tenant {
	next := map[string]datadir.Tenant{}
	maps.Copy(next, known)
	for i := range c.RemoteWrite {
		name, hash := c.RemoteWrite[i].Name, c.TenantHash(&c.RemoteWrite[i])
		switch before, isKnown := known[name]; {
		case !isKnown:
			next[name] = datadir.Tenant{Hash: hash}
		case before.Hash != hash:
			next[name] = datadir.Tenant{Hash: hash, ChangedAt: now.UnixMilli()}
		}
	}
	return next
}

// rememberTenants keeps the tenants and their file up to date until ctx is done. The replicated state has no tenants,
// so only the file shows a change that was made while the node was stopped.
func (r *Reporter) rememberTenants(ctx context.Context) {
	dir := r.deps.Config().Storage.Path
	saved, err := datadir.ReadTenants(dir)
	if err != nil {
		r.deps.Logger.Warn("cannot read the former tenants of the destinations; this node assumes that none has changed", "err", err)
	}
	r.tenants.Store(saved)
	var seen *config.Config
	var failed error
	for range periodic.PacedTicks(ctx, func() time.Duration { return problemInterval }) {
		if running := r.deps.Config(); running != seen {
			seen = running
			r.tenants.Store(updateTenants(r.tenants.Load(), running, r.deps.Now()))
		}
		tenants := r.tenants.Load()
		if maps.Equal(tenants, saved) {
			continue
		}
		err := datadir.WriteTenants(dir, tenants)
		if err == nil {
			saved = tenants
		} else if failed == nil {
			r.deps.Logger.Warn("cannot save the tenants of the destinations; this node keeps trying", "err", err)
		}
		failed = err
	}
}
