package mutations

// ofWorlds are faults that releases have had. No scenario is written for them, so that they test the generator too.
var ofWorlds = []mutation{
	{
		name:     "a new name with another login gets the former backlog",
		file:     "egress/configure.go",
		old:      "isSameLogin := entry.Login == old.Entry.Login",
		new:      "isSameLogin := true",
		caughtBy: worldsFrom(9502031, "not meant for it"),
	},
	{
		name:     "a reload gives the backlog of a new team another account",
		file:     "egress/moved_backlog.go",
		old:      "if d == nil || d.Entry.Account == to.Account {",
		new:      "if true {",
		caughtBy: worldsFrom(9501069, "does not arrive"),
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
