package proof

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
)

const (
	findingsMax      = 64
	selectorBytesMax = 1 << 10 // of one finding
)

// Open returns the findings that still need an operator's attention, oldest first. It omits those that are
// acknowledged, and those that lie entirely within dismissed gaps.
func (p *Proof) Open() []fsm.ProofFinding {
	return slices.DeleteFunc(slices.Clone(p.Unmended), func(f fsm.ProofFinding) bool {
		return f.IsAcknowledged || len(periods{f.Period}.without(p.dismissedGaps(f.Group)...)) == 0
	})
}

// dismissedGaps returns the periods in which the group with this key may be missing samples because of dismissed gaps.
// The operator already knows about findings there. Each period is wider than its gap, because targets are scraped at
// different moments, and timestamps may lag behind their scrapes by p.Delay.
func (p *Proof) dismissedGaps(group uint64) (missing periods) {
	for i := range p.gaps {
		g := &p.gaps[i]
		if g.Group != nil && !mayBeSame(keyOf(*g.Group), group) {
			continue
		}
		if described := api.NewGap(g); described.IsDismissed() && g.From != 0 {
			for _, part := range g.Missing {
				missing = append(missing, fsm.Period{From: part.From - p.Delay - g.Interval, To: part.To + g.Interval})
			}
		}
	}
	return missing.widened()
}

// mayBeSame reports whether two group keys may refer to the same group. The key 0 stands for several groups, so it
// matches any. exactBit is not part of a group's identity.
func mayBeSame(group, other uint64) bool {
	return group|exactBit == other|exactBit || group == 0 || other == 0
}

// exactBit is set in the hash of a finding's group unless its period encloses separate findings.
const exactBit = 1

// isExact reports whether runs have found something throughout the period of a finding. It is false if the finding was
// merged from separate ones or belongs to several groups. Acknowledging such a finding does not hide new findings in
// its period.
func isExact(f fsm.ProofFinding) bool { return f.Group&exactBit != 0 }

func periodsOf(findings []fsm.ProofFinding) (all periods) {
	for _, f := range findings {
		all = append(all, f.Period)
	}
	return all
}

// appendParts appends one copy of f to list for each period in parts.
func appendParts(list []fsm.ProofFinding, f fsm.ProofFinding, parts periods) []fsm.ProofFinding {
	for _, f.Period = range parts {
		list = append(list, f)
	}
	return list
}

// covers reports whether a run with the first selection checks every series and server that a run with other checks.
// Only then can it resolve the other run's findings. Selectors are compared as text, so the result may be false for
// equivalent ones.
func covers(run, other fsm.ProofSelection) bool {
	switch {
	case run.LacksServers && !other.LacksServers, run.IsSample && !other.IsSample, !isSubset(run.Ignore, other.Ignore):
		return false
	case len(run.Match) == 0:
		return true
	}
	return len(other.Match) > 0 && isSubset(other.Match, run.Match)
}

// Flags returns the flags for a verify run that checks everything in s. Without --match, verify may check only some
// series of each metric, so a selection of all series needs a selector that matches everything.
func Flags(s fsm.ProofSelection) (flags []string) {
	if len(s.Match) == 0 && !s.IsSample {
		s.Match = []string{everySeries}
	}
	for _, selector := range s.Match {
		flags = append(flags, "--match="+selector)
	}
	for _, selector := range s.Ignore {
		flags = append(flags, "--ignore="+selector)
	}
	return flags
}

// resolveFindings removes from the findings the time that the run shows to be complete, and reports whether there was
// any. A finding may thus shrink, split or disappear.
func (p *Proof) resolveFindings(r *Run) (hasResolved bool) {
	var kept []fsm.ProofFinding
	for _, f := range p.Unmended {
		resolved := r.resolvedPartsOf(f)
		hasResolved = hasResolved || len(resolved) > 0
		kept = appendParts(kept, f, periods{f.Period}.without(resolved...))
	}
	p.Unmended = kept
	return hasResolved
}

// resolvedPartsOf returns the parts of f that the run has resolved: it would have detected f there, and found nothing.
// A run cannot resolve time that no server retains any more, or anything if it did not read all servers. A finding of
// several groups needs a run of all groups, which the comparison after a refill (OnlyResolves) may not be.
func (r *Run) resolvedPartsOf(f fsm.ProofFinding) periods {
	groups := slices.DeleteFunc(slices.Clone(r.ByGroup), func(g Group) bool { return !mayBeSame(keyOf(g.ID), f.Group) })
	if r.Selection.LacksServers || len(groups) == 0 || f.Group == 0 && (r.OnlyResolves || r.LacksGroups) {
		return nil
	}
	resolved := periods{f.Period}.within(r.Period)
	for _, g := range groups {
		if !covers(r.selectionOf(&g), f.FoundBy) {
			return nil
		}
		missing := periods(slices.Concat(g.Findings, g.Skipped, g.Waiting)).widened()
		resolved = resolved.within(g.Scraped...).without(missing...)
	}
	return resolved
}

// addFindings records the findings of a run for each group, with the selection that has found them. Holes in dismissed
// gaps are recorded as already acknowledged: they raise no problem, but are not verified either. Selectors that are too
// long to store are dropped, so only a run without selectors can resolve that finding.
func (p *Proof) addFindings(r *Run) {
	for _, g := range r.ByGroup {
		f := fsm.ProofFinding{Group: keyOf(g.ID), FoundBy: r.selectionOf(&g)}
		if len(fmt.Sprint(f.FoundBy.Match, f.FoundBy.Ignore)) > selectorBytesMax {
			f.FoundBy = fsm.ProofSelection{IsSample: g.IsSample}
		}
		p.addFinding(f, g.withoutBreaks(g.Findings))
		f.IsAcknowledged = true
		p.Unmended = appendParts(p.Unmended, f, g.withoutBreaks(g.Skipped))
	}
	if r.result() == fsm.VerifyFindings {
		p.FoundAt = r.Time
	}
}

// addFinding adds a copy of f for each period in found. It omits time that an operator has already acknowledged for
// that group, so that the same loss is not reported again. Only exact findings count for that: a merged one also covers
// time in which nothing had been found.
func (p *Proof) addFinding(f fsm.ProofFinding, found periods) {
	var acknowledged periods
	for _, known := range p.Unmended {
		if known.IsAcknowledged && isExact(known) && mayBeSame(known.Group, f.Group) {
			acknowledged = append(acknowledged, known.Period)
		}
	}
	for _, whole := range found {
		parts := periods{whole}
		// Another run may check other series that miss one more scrape, so allow a margin. A loss that continues beyond
		// the margin is a new problem.
		if len(parts.without(acknowledged.widened()...)) > 0 {
			p.Unmended = appendParts(p.Unmended, f, parts.without(acknowledged...))
		}
	}
}

// mergeFindings keeps the list of findings short. It merges findings that overlap or touch, and that have the same
// group, selection, exactness and acknowledgement. Above findingsMax, it also merges the pair that loses the least
// precision. If there was time between the two, the result is marked as not exact, so that acknowledging it does not
// hide a later loss in that time.
func (p *Proof) mergeFindings() {
	var merged []fsm.ProofFinding
	slices.SortStableFunc(p.Unmended, func(a, b fsm.ProofFinding) int { return cmp.Compare(a.From, b.From) })
	for _, f := range p.Unmended {
		merged = append(merged, f)
		if i, k, cost := cheapestPair(merged); cost <= 0 || len(merged) > findingsMax {
			isApart := distance(merged[i].Period, merged[k].Period) > 0
			merged[i] = merge(merged[i], merged[k])
			if isApart {
				merged[i].Group &^= exactBit
			}
			merged = slices.Delete(merged, k, k+1)
		}
	}
	p.Unmended = merged
}

// cheapestPair returns the indexes of the two findings whose merge loses the least precision, and the cost of that
// merge. The cost is the time between them, plus a large penalty if their groups or selections differ. At zero or less,
// the merge loses nothing. It never pairs an acknowledged finding with an open one.
func cheapestPair(findings []fsm.ProofFinding) (first, second int, least int64) {
	const unlike = math.MaxInt64 / 2
	least = math.MaxInt64
	for k, b := range findings {
		for i, a := range findings[:k] {
			cost := distance(a.Period, b.Period)
			if !isSameGroup(a, b) || !covers(a.FoundBy, b.FoundBy) || !covers(b.FoundBy, a.FoundBy) {
				cost += unlike
			}
			if isExact(a) != isExact(b) { // an exact one stays apart until the bound, so that acknowledging it has an effect
				cost = max(cost, 1)
			}
			if cost < least && a.IsAcknowledged == b.IsAcknowledged {
				first, second, least = i, k, cost
			}
		}
	}
	return first, second, least
}

// isSameGroup reports whether two findings have the same group key, whether or not they are exact.
func isSameGroup(a, b fsm.ProofFinding) bool { return a.Group|exactBit == b.Group|exactBit }

// merge combines two findings into one, which can only be resolved by a run that would detect both. Its period encloses
// both. If their groups differ, it belongs to several groups (key 0). Unless a's selection covers b's, the selectors
// are dropped.
func merge(a, b fsm.ProofFinding) fsm.ProofFinding {
	a.Period = periods{a.Period, b.Period}.enclosure()
	if isSameGroup(a, b) {
		a.Group &= b.Group // it is exact only if both are
	} else {
		a.Group = 0
	}
	if !covers(a.FoundBy, b.FoundBy) {
		a.FoundBy = fsm.ProofSelection{IsSample: a.FoundBy.IsSample && b.FoundBy.IsSample}
	}
	return a
}

// Describe returns the proof for the status.
func (p *Proof) Describe() api.Verification {
	v := api.NewVerification(p.Destination, new(p.Summary()))
	v.LastFailure = p.Failure
	for _, f := range p.Open() {
		v.OpenFindings = append(v.OpenFindings, api.Finding{Period: api.NewPeriod(f.Period), Flags: Flags(f.FoundBy)})
	}
	return v
}
