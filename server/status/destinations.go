package status

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/server/admission"
)

// sampleSearchMax limits how many entries are read to find the first samples of a backlog.
const sampleSearchMax = 4096

// oldestWaitingSample returns the oldest timestamp in the first batch with samples that a destination waits for. It
// returns the zero time if there is none, or if the log cannot tell.
func (r *Reporter) oldestWaitingSample(d *fsm.Destination) time.Time {
	if d.Backlog.Samples == 0 {
		return time.Time{}
	}
	lowest, _ := d.LowestCursor()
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

const (
	// inOrderAge is how far behind a tenant's newest sample a Prometheus TSDB accepts samples in order, whatever its window.
	inOrderAge = time.Hour
	// transitMax is how long a healthy destination takes for a batch.
	transitMax = 3 * time.Second
)

// forecastTooOld returns how long the oldest samples of a destination can still wait, or new ones if it has no backlog.
// lateBy is how old they were on arrival. That counts only once they are held up, so that the forecast of a healthy
// destination does not change with each batch of a source that is catching up.
func forecastTooOld(configured []config.RemoteWrite, d *api.DestinationStatus, lateBy time.Duration) (limits api.TooOldIn) {
	i := slices.IndexFunc(configured, func(r config.RemoteWrite) bool { return r.Name == d.Name })
	if i < 0 {
		return limits
	}
	if window := configured[i].OutOfOrderTimeWindow; window != nil {
		limits.Window = new(uint64(max(time.Duration(*window), inOrderAge).Seconds()))
	}
	if limit := configured[i].QueueConfig.SampleAgeLimit; limit > 0 {
		limits.AgeLimit = new(uint64(time.Duration(limit).Seconds()))
	}
	age := time.Duration(d.Backlog.OldestSeconds * float64(time.Second))
	if d.LagSeconds() >= transitMax.Seconds() {
		age += lateBy
	}
	return limits.After(age)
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
