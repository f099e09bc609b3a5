package mutations

const tools = "cmd/internal/tools/audit/"

var verdicts = in(tools+"absence", "Verdicts")

var ofVerify = []mutation{
	{
		name:     "a hole among other labels is refilled",
		file:     tools + "absence/judge.go",
		old:      "relabelled.encloses(a) {",
		new:      "relabelled.encloses(a) && false {",
		caughtBy: verdicts,
	},
	{
		name:     "a series that was stored earlier counts as never stored",
		file:     tools + "absence/filtered.go",
		old:      "last[a.Series.Labels.Hash()] != nil",
		new:      "len(last) < 0",
		caughtBy: verdicts,
	},
	{
		name:     "a filter by labels goes unnoticed",
		file:     tools + "absence/filtered.go",
		old:      "signs.isFiltered = true",
		new:      "signs.isFiltered = false",
		caughtBy: verdicts,
	},
	{
		name:     "a filter of a metric goes unnoticed",
		file:     tools + "absence/filtered.go",
		old:      "signs.isFiltered = !wasStored",
		new:      "signs.isFiltered = !wasStored && false",
		caughtBy: verdicts,
	},
	{
		name:     "a time in which nothing is stored shows a filter",
		file:     tools + "absence/filtered.go",
		old:      "len(metrics) > 0 && !metrics.has(a.Series)",
		new:      "!metrics.has(a.Series)",
		caughtBy: verdicts,
	},
	{
		name:     "a job that the storage never had is refilled",
		file:     tools + "absence/jobs.go",
		old:      `isStored = len(found.times) > 0`,
		new:      `isStored = len(found.times) < 0`,
		caughtBy: verdicts,
	},
	{
		name:     "a gap gets a series that its sides lack",
		file:     tools + "absence/side.go",
		old:      `s.isLacking[key] = true`,
		new:      `metric.lackedFor = 0`,
		caughtBy: in(tools+"absence", "VerdictsInAListedGap"),
	},
	{
		name:     "a gap gets the new pods of a filtered metric",
		file:     tools + "absence/evidence.go",
		old:      `return !isKnown`,
		new:      `return !isKnown && false`,
		caughtBy: in(tools+"absence", "VerdictsInAListedGap"),
	},
	{
		name:     "a skipped gap is refilled",
		file:     tools + "absence/gaps.go",
		old:      `p.Widen(1), compare.Skipped`,
		new:      `p.Widen(1), compare.Missing`,
		caughtBy: in(tools+"absence", "SkippedGapGetsNothing"),
	},
	{
		name:     "a part of a histogram is refilled",
		file:     tools + "compare/view.go",
		old:      `c.keepHistogramsWhole()`,
		new:      ``,
		caughtBy: in(tools+"absence", "VerdictsInAListedGap"),
	},
	{
		name:     "a refill takes no lease",
		file:     tools + "refill/lease.go",
		old:      `api.LeaseTake, Run`,
		new:      `api.LeaseRenew, Run`,
		caughtBy: in(tools+"refill", "HistoriesOfListedGaps"),
	},
	{
		name:     "a standby adds to a refilled gap",
		file:     "fsm/lease.go",
		old:      `g.Sealed = true`,
		new:      ``,
		caughtBy: in("fsm", "StandbyAddsNothingToWhatARefillHasSent"),
	},
	{
		name:     "a narrowed verify proves the storage",
		file:     "fsm/verification.go",
		old:      `r.IsNarrowed || `,
		new:      ``,
		caughtBy: in("fsm", "WhatRunsOfVerifyProve"),
	},
	{
		name:     "a gap closes without the samples that have old timestamps",
		file:     tools + "replicas/delay.go",
		old:      `g.delays = least`,
		new:      ``,
		caughtBy: in(tools+"refill", "OldTimestampsAreRefilledUnattended"),
	},
	{
		name:     "the proven period spans findings",
		file:     "cmd/internal/proof/compared.go",
		old:      `periodsOf(p.Unmended)`,
		new:      `periodsOf(nil)`,
		caughtBy: in(tools+"refill", "HistoriesOfProofs"),
	},
	{
		name:     "an unattended refill repeats what was confirmed",
		file:     "cmd/internal/node/unattended/gaps.go",
		old:      `!record.HasSentAll && `,
		new:      ``,
		caughtBy: in("cmd/internal/node/unattended", "GapIsGivenUp"),
	},
}
