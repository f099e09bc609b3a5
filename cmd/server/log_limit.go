package server

import (
	"github.com/highlander-io/highlander/cmd/internal/node/disk"
	"github.com/highlander-io/highlander/config"
)

const (
	// segmentsMin is the fewest segments that a reloaded limit must have room for. The log frees space only by whole
	// segments, and these keep their size until a restart.
	segmentsMin = 16
	// limitStep is the part of a derived limit by which the disk must have grown to raise it. Free space changes all the time.
	limitStep = 64
)

// chooseLimit returns the storage settings whose limit applies after a reload, and that limit. All other keys in them
// are those of the start.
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

// followDisk raises a limit that depends on the disk, after the volume was enlarged or other files were deleted. It
// lowers none: storage.min_free_bytes protects a disk that fills.
func (r *reloader) followDisk() {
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
	r.putIntoForce(&running)
	r.logger.Info("the disk has more room, so the log may grow larger", "max_bytes", int64(limit))
}

func (r *reloader) putIntoForce(running *config.Config) {
	r.config.Store(running)
	r.storage.SetMaxBytes(int64(running.Storage.MaxBytes))
	r.updateMargin()
}
