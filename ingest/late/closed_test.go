package late_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/highlander-io/highlander/ingest/late"
	"github.com/highlander-io/highlander/test/expect"
)

// The gap of these tests lasts from 100 to 400 s.

func onBothSides(names ...string) (runs []run) {
	for _, name := range names {
		runs = append(runs, runOf(name, 90, 1, 1), runOf(name, 400, 1, 1))
	}
	return runs
}

func throughout(name string, value float64) run {
	return runOf(name, 103, slices.Repeat([]float64{value}, 32)...)
}

func metrics(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint("m", i))
	}
	return names
}

func TestWhenAGapIsClosed(t *testing.T) {
	const all, nothing = "[{113000 393000}]", "[]"
	twenty, two := onBothSides(metrics(20)...), onBothSides("up@x", "up@y")
	x := throughout("up@x", 1)
	for name, tt := range map[string]struct {
		logged, standby []run
		want            string
	}{
		"two samples of one of 20 series": {twenty, []run{runOf("m0", 113, 1), runOf("m0", 393, 1)}, nothing},
		"all samples of one of 20 series": {twenty, []run{throughout("m0", 1)}, nothing},
		"all series, without up":          {onBothSides("m0", "m1"), []run{throughout("m0", 1), throughout("m1", 1)}, all},
		"nothing to compare":              {nil, []run{x}, nothing},
		"only a rule":                     {onBothSides("up@x", "job:m:sum"), []run{throughout("job:m:sum", 1)}, nothing},
		"all targets":                     {two, []run{x, throughout("up@y", 1)}, all},
		"one of two targets":              {two, []run{x}, nothing},
		"a target is never reached":       {two, []run{x, throughout("up@y", 0)}, nothing},
		"a target stops coming":           {two, []run{x, runOf("up@y", 113, 1, 1, 1, 1, 1)}, "[{113000 153000}]"},
		"a target lacks a series":         {onBothSides("up@x", "m@x"), []run{x}, nothing},
		"a target begins after the gap":   {append(onBothSides("up@x"), runOf("up@y", 400, 1)), []run{x}, all},
		"each scrapes itself by name":     {two, []run{x, throughout("up@standby", 1)}, all},
		"each scrapes localhost": {
			onBothSides("up@x", "up@localhost:1", "c_total@localhost:1"),
			[]run{x, throughout("up@localhost:1", 1), throughout("c_total@localhost:1", 9)}, all,
		},
		"the counters of a shared target contradict": {
			onBothSides("up@x", "up@y", "c_total@y"), []run{x, throughout("up@y", 1), throughout("c_total@y", 9)}, nothing,
		},
		"one of two targets, and the log has only the end of the first edge": {
			[]run{runOf("up@x", 100, 1), runOf("up@x", 400, 1), runOf("up@y", 400, 1)}, []run{x}, nothing,
		},
		"one of two targets, and the log has lost the first edge": {
			[]run{runOf("up@x", 400, 1), runOf("up@y", 400, 1)}, []run{x}, nothing,
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCloser(t, 100_000, 400_000, 10_000)
			expect.NoError(t, judge(t, c, tt.logged, tt.standby))
			for _, r := range tt.standby {
				c.Take(bodyOf(t, r), late.Verdicts{})
			}
			expect.Equal(t, "closed", fmt.Sprint(c.Closed()), tt.want)
		})
	}
}

func TestCloserStaysWithinItsBudget(t *testing.T) {
	err := judge(t, newCloser(t, 100_000, 400_000, 10_000), onBothSides(metrics(10_000)...), nil)
	expect.Equal(t, "10,000 series are too many for a megabyte", errors.Is(err, late.ErrNoMemory), true)
}

func TestWaitingRequestKeepsItsVerdictsWhenTheLogLosesTheFirstEdge(t *testing.T) {
	request := runOf("up", 103, 1)
	verdicts := late.Verdicts{}
	for _, logged := range [][]run{{runOf("up", 92, 1), runOf("up", 400, 1)}, {runOf("up", 400, 1)}} {
		c := newCloser(t, 100_000, 400_000, 10_000)
		expect.NoError(t, judge(t, c, logged, []run{request}))
		pick, _ := c.Take(bodyOf(t, request), verdicts)
		expect.Equal(t, "series taken", len(pick), 1)
	}
}
