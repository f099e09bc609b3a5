package verify

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/highlander-io/highlander/verify/absence"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
	"github.com/highlander-io/highlander/verify/replicas"
)

// Times are in milliseconds.
const (
	walkSecond = 1000
	hour       = 3600 * walkSecond
)

// WalkOptions say how a group is read.
type WalkOptions struct {
	Backlog     []compare.Period // whose samples may still arrive without a refill
	Refilled    []compare.Period // in which any stored scrape comes from a refill
	NeedsSample bool             // each window reads its sample, also where `up` is complete
	Reads       int              // how many reads may run at once
	SliceWeight int              // about how many samples of a server are compared at once; 0 is the default
	Now         func() time.Time
}

// Walk iterates over the periods of one group, and carries what it learns from one window to the next.
type Walk struct {
	group   *replicas.Group
	judge   *absence.Judge
	options WalkOptions
	sample  sample
	size    sliceSize
	length  int64 // of a window
}

// NewWalk returns a walk that has read nothing yet.
func NewWalk(g *replicas.Group, judge *absence.Judge, o WalkOptions) *Walk {
	return &Walk{
		group: g, judge: judge, options: o, length: hour,
		sample: sample{map[string][]compare.Series{}, map[string]jobSize{}},
		size:   sliceSize{weight: cmp.Or(o.SliceWeight, sliceWeight)},
	}
}

// Windows calls visit for each window of p. Windows are aligned to full hours, or to fractions of an hour if an hour
// has too many samples. Each window continues the previous one's timeline of current servers, so that a long gap is
// refilled from one server.
func (w *Walk) Windows(ctx context.Context, p compare.Period, visit func(*Window) error) error {
	var earlier *compare.Timeline
	for from := p.From; from < p.To; {
		part := compare.Period{From: from, To: min(from-from%w.length+w.length, p.To)}
		next := &Window{
			Period: part, group: w.group, judge: w.judge, options: w.options, sample: w.sample, size: &w.size,
			weightMax: w.weightMax(), reading: make(chan struct{}, max(w.options.Reads, 1)),
		}
		err := next.read(ctx, earlier)
		if errors.Is(err, fetch.ErrTooMuch) {
			w.length /= 2
			continue
		}
		if err != nil {
			return err
		}
		if err := visit(next); err != nil {
			return err
		}
		from = part.To
		earlier = nil
		if len(slices.Concat(next.Ups...)) > 0 {
			earlier = next.Site.Timeline()
		}
	}
	return nil
}

// weightMax returns the weight limit for a window, or 0 (no limit) if the window cannot be divided further.
func (w *Walk) weightMax() int {
	if w.length > windowMin {
		return upWeightMax
	}
	return 0
}

// Extrapolate estimates how many samples of a job, other than `up`, are missing. ups and others are the missing samples
// found in `up` and in the sampled series. A missing `up` stands for all series of a target. Otherwise each sampled
// series stands for the average number of series per metric.
func (w *Walk) Extrapolate(job string, ups, others int) int {
	size := w.sample.sizes[job]
	if ups > 0 { // whole scrapes are missing
		return max(others, ups*size.perTarget)
	}
	return max(others, others*(size.series()-size.targets)/max(size.metrics, 1))
}
