package mutations

// ofWorlds are faults that releases have had. No scenario is written for them, so that they test the generator too.
var ofWorlds = []mutation{
	{
		name:     "a new name with another login gets the former backlog",
		file:     "egress/match.go",
		old:      "return t.public == d.URL && t.entry.Login == d.Entry.Login",
		new:      "return t.public == d.URL",
		caughtBy: worldsFrom(9502031, "not meant for it"),
	},
	{
		name:     "a reload gives the backlog of a new team another account",
		file:     "egress/moved_backlog.go",
		old:      "d != nil && givesUpMoves(d, &to) {",
		new:      "d != nil && false {",
		caughtBy: worldsFrom(9501069, "does not arrive"),
	},
	{
		name:     "a destination sends a backlog that only its present rules keep",
		file:     "egress/payload/moved.go",
		old:      "if !wasKept && !d.filter.IsReplay {",
		new:      "if false {",
		caughtBy: worldsFrom(9501069, "not meant for it"),
	},
	{
		name:     "the two forms of a histogram are sent in concurrent parts",
		file:     "egress/payload/divide.go",
		old:      "if in.Shape.Pieces == 1 && in.Newest.classic.isConverted {",
		new:      "if false {",
		caughtBy: worldsFrom(9603001, "stores a sample twice"),
	},
	{
		name:     "the handshake never recognizes VictoriaMetrics",
		file:     "egress/client/product.go",
		old:      `a.Status == http.StatusOK && a.Text == "1"`,
		new:      "false",
		caughtBy: worldsFrom(9504028, "false quantile"),
	},
	{
		name:     "a new leader waits a whole round for a source that it has never heard",
		file:     "ingest/tracker/decide.go",
		old:      "cmp.Or(interval, unseen.usualInterval())",
		new:      "unseen.usualInterval()",
		caughtBy: worldsFrom(9505071, "died with the leader"),
	},
}
