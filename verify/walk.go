package verify

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/verify/absence"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
	"github.com/highlander-io/highlander/verify/replicas"
)

// walkOptions say how a group is read.
type walkOptions struct {
	Backlog     []compare.Period // whose samples may still arrive without a refill
	Refilled    []compare.Period // in which any stored scrape comes from a refill
	NeedsSample bool             // each window reads its sample, also where `up` is complete
	Reads       int              // how many reads may run at once
	SliceWeight int              // about how many samples of a server are compared at once; 0 is the default
	Now         func() time.Time
}

// walk iterates over the periods of one group, and carries what it learns from one window to the next.
type walk struct {
	group   *replicas.Group
	judge   *absence.Judge
	options walkOptions
	sample  sample
	size    sliceSize
	length  int64 // of a window
}

// windows calls visit for each window of p. They are aligned to full hours, or to fractions of an hour if an hour
// has too many samples. Each window continues the previous one's timeline of current servers, so that a long gap is
// refilled from one server.
func (w *walk) windows(ctx context.Context, p compare.Period, visit func(*window) error) error {
	var earlier *compare.Timeline
	for from := p.From; from < p.To; {
		part := compare.Period{From: from, To: min(from-from%w.length+w.length, p.To)}
		next := &window{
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
func (w *walk) weightMax() int {
	if w.length > windowMin {
		return upWeightMax
	}
	return 0
}

// extrapolate estimates how many samples of a job, other than `up`, are missing. ups and others are the missing samples
// found in `up` and in the sampled series. A missing `up` stands for all series of a target. Otherwise each sampled
// series stands for the average number of series per metric.
func (w *walk) extrapolate(job string, ups, others int) int {
	size := w.sample.sizes[job]
	if ups > 0 { // whole scrapes are missing
		return max(others, ups*size.perTarget)
	}
	return max(others, others*(size.series()-size.targets)/max(size.metrics, 1))
}

const (
	windowMin = hour / 16
	// upWeightMax limits the weight of one server's `up` series in a window, and also the weight of its sampled series.
	upWeightMax = 800_000
)

// window is a period for which the targets and the current servers (the Site) are known.
type window struct {
	Period compare.Period
	Ups    [][]compare.Series // by server
	Site   *compare.Site

	group     *replicas.Group
	judge     *absence.Judge
	options   walkOptions
	sample    sample
	size      *sliceSize
	weightMax int           // of a server's series in the overview; 0 is no bound
	reading   chan struct{} // has an element for each running read
	// overview has every `up`, and the sample if that was read. Its result has no verdicts yet.
	overview *compare.View
	result   compare.Result
}

// withMargin widens a period, but not into the future.
func (w *window) withMargin(p compare.Period, margin int64) compare.Period {
	return compare.Period{From: p.From - margin, To: max(p.To, min(p.To+margin, w.options.Now().UnixMilli()))}
}

// read reads the window's overview, compares it, and sets w.Site and w.result. The overview has every `up`, and also
// the sample if the options ask for it or `up` is not completely stored. earlier is the previous window's timeline, or
// nil.
func (w *window) read(ctx context.Context, earlier *compare.Timeline) error {
	if err := w.readUps(ctx); err != nil {
		return err
	}
	v := w.overview
	ups := compare.Ups{Period: v.Seen, Servers: w.Ups, Earlier: earlier}
	ups.Refilled = w.options.Refilled
	ups.IsPartlyRead = w.group.IsPartlyRead
	newSite := func() *compare.Site {
		ups.Stored = slices.Concat(v.Stored, v.Substitutes)
		w.Site = compare.NewSite(ups)
		return w.Site
	}
	// Where `up` is not stored, only other series show whose scrapes are stored, and under which labels.
	if w.options.NeedsSample || len(v.Stored) == 0 || len(newSite().Compare(*v).Absences) > 0 {
		chosen, err := w.chooseSample(ctx)
		if err != nil {
			return err
		}
		others, err := w.group.ReadSparse(ctx, chosen, v.Seen, w.weightMax)
		if err != nil {
			return err
		}
		ups.Others = others.Servers
		v.Stored = append(v.Stored, others.Stored...)
		for i := range v.Servers {
			v.Servers[i] = slices.Concat(others.Servers[i], v.Servers[i])
		}
	}
	var err error
	w.result, err = w.compareWithSubstitutes(ctx, v, newSite)
	return err
}

// compareWithSubstitutes adds what is known of the backlog and the storage to a view, and compares it. Series that are
// stored under earlier labels count as stored. The result has no verdicts on its absences yet.
func (w *window) compareWithSubstitutes(ctx context.Context, v *compare.View, site func() *compare.Site) (compare.Result, error) {
	v.Backlog = w.options.Backlog
	v.Now = w.group.LocatedAt
	v.DedupInterval = w.group.DedupInterval
	return w.judge.Compare(ctx, v, site)
}

// readUps reads every `up` of the window and its margins, from the servers and the storage, and starts the overview
// with them. It includes the `up` series that a rule drops, because they still show when each target was scraped.
func (w *window) readUps(ctx context.Context) error {
	seen := w.withMargin(w.Period, compare.MarginMax)
	for _, s := range w.group.Servers {
		read := s.NewRead(seen, fetch.IsUp)
		read.Name = func(set labels.Labels) (compare.Series, bool) { return s.SeriesOf(set), true }
		read.WeightMax = w.weightMax
		list, err := s.Read(ctx, read)
		if err != nil {
			return err
		}
		w.Ups = append(w.Ups, list)
	}
	stored, err := w.group.QueryStored(ctx, fetch.Query{Period: seen}, slices.Concat(w.Ups...))
	w.overview = &compare.View{Period: w.Period, Seen: seen, Servers: slices.Clone(w.Ups), Stored: stored, IsSparse: true}
	return err
}

// instances returns the values of the instance label: first those without an `up` series, including "",
// then those with one.
func (w *window) instances(ctx context.Context) (others, ofTargets []string, err error) {
	hasUp := map[string]bool{}
	for _, list := range w.Ups {
		for i := range list {
			hasUp[list[i].Instance()] = true
		}
	}
	if others, err = w.group.LabelValues(ctx, model.InstanceLabel, w.Period); err != nil {
		return nil, nil, err
	}
	others = slices.DeleteFunc(append(others, ""), func(instance string) bool { return hasUp[instance] })
	return others, slices.Sorted(maps.Keys(hasUp)), nil
}
