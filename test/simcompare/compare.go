package main

import (
	"context"
	"maps"
	"slices"
	"strings"
)

// findings counts the failures and excuses of one run by name, as the simulator prints them with -findings.
type findings map[string]int

const (
	failurePrefix = "failure "
	boundPrefix   = "bound " // an excuse for a case that the guarantees do not cover
	aborted       = failurePrefix + "of the run itself"
	// gapEdge is an accepted cost of never storing an interval twice. It is counted, but not compared.
	gapEdge = "excuse gap-edge"
)

func (f findings) failures() []string {
	isExcuse := func(name string) bool { return !strings.HasPrefix(name, failurePrefix) }
	return slices.DeleteFunc(slices.Sorted(maps.Keys(f)), isExcuse)
}

// hasAnomaly reports whether the run has failed or needed an exception to the guarantees.
func (f findings) hasAnomaly() bool {
	isAnomaly := func(name string) bool { return !strings.HasPrefix(name, boundPrefix) }
	return slices.ContainsFunc(slices.Collect(maps.Keys(f)), isAnomaly)
}

type runWorld func(ctx context.Context, seed uint64) findings

// runs is how often each side runs a world that looks worse. A seed does not determine the order of goroutines.
const runs = 4

// comparison holds all runs of one world. Only the working tree's first run counts towards the failure rate.
type comparison struct {
	seed       uint64
	tree, base []findings
}

// compare runs a world only as often as needed. A world without findings cannot be worse, so the base skips it.
func compare(ctx context.Context, seed uint64, tree, base runWorld) comparison {
	c := comparison{seed: seed, tree: []findings{tree(ctx, seed)}}
	for len(c.base) < runs && len(c.suspects()) > 0 {
		c.base = append(c.base, base(ctx, seed))
	}
	for len(c.tree) < runs && len(c.suspects()) > 0 {
		c.tree = append(c.tree, tree(ctx, seed))
	}
	return c
}

// suspects returns the findings that the working tree's first run has more often than any run of the base.
func (c comparison) suspects() (names []string) {
	for _, name := range slices.Sorted(maps.Keys(c.tree[0])) {
		if name != gapEdge && c.exceedsBase(c.tree[0], name) {
			names = append(names, name)
		}
	}
	return names
}

func (c comparison) exceedsBase(run findings, name string) bool {
	return !slices.ContainsFunc(c.base, func(base findings) bool { return base[name] >= run[name] })
}

// isReproducible reports whether most runs of the working tree have a finding more often than any run of the base.
func (c comparison) isReproducible(name string) bool {
	worse := 0
	for _, run := range c.tree {
		if c.exceedsBase(run, name) {
			worse++
		}
	}
	return worse > runs/2
}
