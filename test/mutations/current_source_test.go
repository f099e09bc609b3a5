package mutations

var ofCurrentSource = []mutation{
	{
		name:     "a postponed sample is given up without a replacement",
		file:     "ingest/fill/exchange.go",
		old:      "if t.isReplacedInLog(r, h, on.next) {",
		new:      "if true {",
		caughtBy: in("ingest", "CurrentSourceLosesNothingWhateverIsSent"),
	},
	{
		name:     "a skipped scrape costs the current source a series that nothing replaces",
		file:     "ingest/fill/current.go",
		old:      " && a.mayLeaveOut(r, s.Sample)",
		new:      "",
		caughtBy: in("ingest", "CurrentSourceLosesNothingWhateverIsSent"),
	},
	{
		name:     "every sender is asked to wait for a standby",
		file:     "ingest/tracker/targets.go",
		old:      "return s != nil && s.mayGiveUp",
		new:      "return s == nil",
		caughtBy: in("ingest", "OnlySendersThatKeepRetryingAreAskedToWait"),
	},
}
