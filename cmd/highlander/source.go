package main

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
)

func sourceCommand(p *program) *cli.Command {
	tenant := func() cli.Flag {
		return &cli.StringFlag{Name: "tenant", Usage: "`TENANT` the tenant of the group (X-Scope-OrgID)"}
	}
	return &cli.Command{
		Name:  "source",
		Usage: "the Prometheus servers, and which of each group is current",
		Subcommands: []*cli.Command{
			{Name: "list", Aliases: []string{"ls"}, Usage: "all groups and their sources",
				Flags: readFlags(tenant()), Action: p.action(listSources)},
			{Name: "promote", ArgsUsage: "GROUP SOURCE", Usage: "make a source current, until it is silent",
				Flags: adminFlags(tenant()), Action: p.action(changeSource("promote", "Source SOURCE of group GROUP is current."))},
			{Name: "pin", ArgsUsage: "GROUP SOURCE", Usage: "keep a source current, even when it is silent",
				Flags: adminFlags(tenant()), Action: p.action(changeSource("pin", "Group GROUP is pinned to source SOURCE."))},
			{Name: "unpin", ArgsUsage: "GROUP", Usage: "let a group that is pinned switch over again",
				Flags: adminFlags(tenant()), Action: p.action(changeSource("unpin", "Group GROUP is not pinned any more."))},
			{Name: "weight", ArgsUsage: "GROUP SOURCE N", Usage: "prefer the source with the highest weight; overrides the weight in requests",
				Flags: adminFlags(tenant()), Action: p.action(changeSource("weight", "Source SOURCE of group GROUP has weight WEIGHT."))},
			{Name: "forget", ArgsUsage: "GROUP SOURCE", Usage: "forget a source that is permanently gone, and its group if it was the last",
				Flags: adminFlags(tenant(), &cli.StringFlag{Name: "path", Usage: "`NAME` forget only this path of the source"},
					ignoreNotFoundFlag("there is no such group, source or path")),
				Action: p.action(changeSource("forget", "Source SOURCE of group GROUP is forgotten."))},
			{Name: "history", ArgsUsage: "GROUP", Usage: "the switchovers of a group, and why they happened",
				Description: describeReasons(),
				Flags:       readFlags(tenant()), Action: p.action(showSwitchovers)},
		},
	}
}

// sourceRow is one source in `source list --output json`.
type sourceRow struct {
	Tenant string `json:"tenant"`
	Group  string `json:"group"`
	api.SourceStatus
}

func listSources(c *invocation) error {
	doc, err := c.readReplicatedState()
	if err != nil {
		return err
	}
	if c.IsSet("tenant") && !c.out.json { // for a program, an empty list says it
		if err := checkGroupFilter(&doc, new(c.String("tenant")), nil); err != nil {
			return err
		}
	}
	titles, cells := groupCells(doc.Groups)
	t := newTable(append(titles, "SOURCE", "STATE", "LAST REQUEST", "NEWEST SAMPLE", "WEIGHT", "NOTE", "+SAMPLE RATE", "+SAMPLES LET THROUGH")...)
	rows := []sourceRow{}
	for i := range doc.Groups {
		g := &doc.Groups[i]
		if c.IsSet("tenant") && g.Tenant != c.String("tenant") {
			continue
		}
		for _, s := range g.Sources {
			rows = append(rows, sourceRow{g.Tenant, g.Name, s})
			t.addRow(append(cells(g), s.Name, s.State, c.out.agoText(s.LastRequestAt), c.out.agoText(s.NewestSampleAt), fmt.Sprint(s.Weight), sourceNote(g, &s),
				compareRate(g, &s), humanize.Number(s.Received))...)
			for _, path := range s.Paths {
				t.addRow(append(cells(g), "  "+path.NameText(), path.StateText(), c.out.agoText(path.LastRequestAt),
					c.out.agoText(path.NewestSampleAt), "", "", "", "")...)
			}
		}
	}
	return c.out.print(rows, func() {
		if len(rows) == 0 {
			fmt.Fprintln(c.out, "No source has sent anything yet.")
			return
		}
		c.out.printTable(t)
	})
}

// compareRate compares the samples per second of a standby with those of the current source. Both are estimates, which
// differ by a few percent in a healthy pair.
func compareRate(g *api.GroupStatus, s *api.SourceStatus) string {
	const tolerance = 0.1
	switch {
	case s.Name == g.Current, s.Coverage == 0:
		return ""
	case s.Coverage < 1-tolerance:
		return fmt.Sprintf("%.0f%% lower than %s", 100*(1-s.Coverage), g.Current)
	case s.Coverage > 1+tolerance:
		return fmt.Sprintf("%.0f%% higher than %s", 100*(s.Coverage-1), g.Current)
	}
	return "about the same as " + g.Current
}

func sourceNote(g *api.GroupStatus, s *api.SourceStatus) string {
	var notes []string
	if g.Pinned == s.Name {
		notes = append(notes, "pinned")
	}
	if g.Promoted == s.Name {
		notes = append(notes, "promoted")
	}
	if s.Filled > 0 {
		notes = append(notes, humanize.Number(s.Filled)+" filled")
	}
	return strings.Join(notes, ", ")
}

// changeSource returns the function of a command that changes a group or one of its sources. done is the message after success.
func changeSource(op, done string) func(*invocation) error {
	return func(c *invocation) error {
		command := api.SourceChange{Op: op, Tenant: c.String("tenant"), Group: c.Args().Get(0), Source: c.Args().Get(1)}
		if weight := c.Args().Get(2); op == "weight" {
			var err error
			if command.Weight, err = strconv.ParseUint(weight, 10, 64); err != nil {
				return usageErrorf(c.Context, "N: expected a whole number of 0 or more, got %q", weight)
			}
		}
		source := command.Source
		if command.Path = c.String("path"); command.Path != "" {
			source += " via " + command.Path
		}
		names := strings.NewReplacer("GROUP", command.Group, "SOURCE", source, "WEIGHT", fmt.Sprint(command.Weight))
		result := struct {
			api.SourceChange
			api.SourceResult
		}{SourceChange: command}
		err := c.nodeClient().post("/v1/source", command, &result.SourceResult)
		if c.Bool(ignoreNotFound) && isNotFound(err) {
			result.Changed = new(false)
			return c.out.printDone(result, "Nothing to forget: %s", err)
		}
		if err != nil {
			return err
		}
		if result.Warning != "" {
			fmt.Fprintf(c.errOut, "warning: %s\n", printable(c.withOwnFile(result.Warning)))
		}
		return c.out.printDone(result, "%s", names.Replace(done))
	}
}

func showSwitchovers(c *invocation) error {
	doc, err := c.readReplicatedState()
	if err != nil {
		return err
	}
	tenant, name := c.String("tenant"), c.Args().First()
	var others []string
	for _, g := range doc.Groups {
		if g.Tenant == tenant && g.Name == name {
			return c.out.print(g.Switchovers, func() { printSwitchovers(c.out, g.Switchovers) })
		}
		arguments := g.Name
		if g.Tenant != "" {
			arguments += " --tenant " + g.Tenant
		}
		others = append(others, arguments)
	}
	if len(others) == 0 {
		return errors.New("there is no group yet: no source has sent anything")
	}
	return fmt.Errorf("there is no group %s; expected one of: %s", printable(name), printable(strings.Join(others, ", ")))
}

func printSwitchovers(out *printer, history []api.Switchover) {
	t := newTable("WHEN", "AT (UTC)", "FROM", "TO", "REASON", "BACKFILLED", "LONGEST INTERVAL", "+EPOCH", "+DEDUPLICATED", "+DELIVERED UP TO")
	for _, s := range history {
		boundary, gap := "", "none"
		if !s.BoundaryAt.IsZero() {
			boundary = timeText(s.BoundaryAt)
		}
		switch {
		case s.MissingSeconds > 0:
			gap = humanize.Seconds(max(s.MissingSeconds, s.LargestGapSeconds)) + s.GapText()
		case s.LargestGapSeconds != 0:
			gap = humanize.Seconds(s.LargestGapSeconds)
		case s.From != "" && s.Backfilled == 0:
			gap = "unknown" // the gap is measured at the first samples of the new source
		}
		t.addRow(out.agoText(s.At), timeText(s.At), s.FromText(), s.ToText(), s.Reason, humanize.Number(s.Backfilled), gap, fmt.Sprint(s.Epoch), humanize.Number(s.Deduplicated), boundary)
	}
	out.printTable(t)
}

// describeReasons explains the reasons of switchovers.
func describeReasons() string {
	lines := []string{"The reason says why the new source became current:", ""}
	for _, reason := range [][2]string{
		{fsm.ReasonFirst, "it was the first source of the group"},
		{fsm.ReasonSilence, "the old source stopped sending"},
		{fsm.ReasonPath, "it is another path of the same server, and the old path stopped or fell behind"},
		{fsm.ReasonLag, "the old source fell behind"},
		{fsm.ReasonPartial, "the old source was missing targets"},
		{fsm.ReasonClock, "the clock of the old source was wrong"},
		{fsm.ReasonWeight, "it has a higher weight"},
		{fsm.ReasonPromote, "an operator promoted it"},
		{fsm.ReasonPin, "an operator pinned it"},
		{"repair", "wal repair rebuilt the log"},
	} {
		lines = append(lines, fmt.Sprintf("    %-9s %s", reason[0], reason[1]))
	}
	return strings.Join(lines, "\n")
}
