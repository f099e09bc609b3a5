package mutations

// ofWorlds are faults that releases have had. No scenario is written for them, so that they test the generator too.
var ofWorlds = []mutation{
	{
		name:     "a new name with another login gets the former backlog",
		file:     "egress/destination.go",
		old:      " && !e.isOtherAccount(old.Name, t)",
		new:      "",
		caughtBy: worldsFrom(840041, "not meant for it"),
	},
	{
		name:     "the two forms of a histogram are sent in concurrent parts",
		file:     "egress/payload/divide.go",
		old:      "if in.Shape.Pieces == 1 && in.Newest.classic.isConverted {",
		new:      "if false {",
		caughtBy: worldsFrom(810003, "stores a sample twice"),
	},
	{
		name:     "the handshake never recognizes VictoriaMetrics",
		file:     "egress/client/product.go",
		old:      `a.Status == http.StatusOK && a.Text == "1"`,
		new:      "false",
		caughtBy: worldsFrom(860008, "false quantile"),
	},
	{
		name:     "a new leader waits a whole round for a source that it has never heard",
		file:     "ingest/tracker/decide.go",
		old:      "cmp.Or(interval, unseen.usualInterval())",
		new:      "unseen.usualInterval()",
		caughtBy: worldsFrom(860019, "died with the leader"),
	},
}
