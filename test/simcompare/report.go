package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

const progressEvery = 25 // worlds

// report prints comparisons as they arrive, so that an interrupted run is still useful.
type report struct {
	out                               io.Writer
	worlds, runs                      int
	failed, atEdge, worse, unrepeated []uint64 // seeds
	anomalous                         []uint64
}

func (r *report) add(c comparison) {
	r.worlds++
	r.runs += len(c.tree) + len(c.base)
	if failures := c.tree[0].failures(); len(failures) > 0 {
		r.failed = append(r.failed, c.seed)
		fmt.Fprintf(r.out, "%d: %s\n", c.seed, strings.Join(failures, "; "))
	}
	if c.tree[0][gapEdge] > 0 {
		r.atEdge = append(r.atEdge, c.seed)
	}
	if c.tree[0].hasAnomaly() {
		r.anomalous = append(r.anomalous, c.seed)
	}
	r.addSuspects(c)
	if r.worlds%progressEvery == 0 {
		fmt.Fprintf(r.out, "after %d worlds: %d fail, %d miss an edge scrape, %d are reproducibly worse\n",
			r.worlds, len(r.failed), len(r.atEdge), len(r.worse))
	}
}

func (r *report) addSuspects(c comparison) {
	suspects := c.suspects()
	for _, name := range suspects {
		verdict := "sometimes worse"
		if c.isReproducible(name) {
			verdict = "WORSE"
		}
		fmt.Fprintf(r.out, "%d: %s: %s (working tree %v, base %v)\n",
			c.seed, verdict, name, counts(c.tree, name), counts(c.base, name))
	}
	switch {
	case slices.ContainsFunc(suspects, c.isReproducible):
		r.worse = append(r.worse, c.seed)
	case len(suspects) > 0:
		r.unrepeated = append(r.unrepeated, c.seed)
	}
}

func counts(all []findings, name string) (list []int) {
	for _, run := range all {
		list = append(list, run[name])
	}
	return list
}

// finish prints the summary. It returns an error if a world is reproducibly worse.
func (r *report) finish() error {
	fmt.Fprintf(r.out, "\nThe working tree in %d worlds (%d runs of both sides):\n", r.worlds, r.runs)
	row := func(title string, seeds []uint64) {
		slices.Sort(seeds)
		share := 100 * float64(len(seeds)) / float64(max(1, r.worlds))
		fmt.Fprintf(r.out, "  %-36s %4d %5.1f %%  %v\n", title, len(seeds), share, seeds)
	}
	row("fails, or meets a known fault", r.failed)
	row("misses one scrape at a gap's edge", r.atEdge)
	row("fails, or needs any exception", r.anomalous)
	row("is sometimes worse than the base", r.unrepeated)
	row("is reproducibly worse than the base", r.worse)
	if len(r.worse) > 0 {
		return fmt.Errorf("the working tree is worse; for details, run: make sim SEEDS=1 FIRST_SEED=%d", r.worse[0])
	}
	return nil
}
