package mutations

const tools = "cmd/internal/tools/"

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
}
