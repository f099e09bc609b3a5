package server

import (
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/server/disk"
)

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
