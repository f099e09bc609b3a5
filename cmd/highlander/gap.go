package main

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
)

func gapCommand(p *program) *cli.Command {
	selection := func() []cli.Flag {
		return []cli.Flag{
			&cli.StringFlag{Name: "group", Usage: "`NAME` only the gaps of this group"},
			&cli.StringFlag{Name: "tenant", Usage: "`TENANT` the tenant of the group (X-Scope-OrgID)"},
			&cli.StringFlag{Name: "destination", Usage: "`NAME` only the gaps of this destination"},
		}
	}
	return &cli.Command{
		Name:  "gap",
		Usage: "periods that are missing for a whole group or destination",
		Subcommands: []*cli.Command{
			{Name: "list", Aliases: []string{"ls"}, Usage: "all gaps, with their causes",
				Flags: readFlags(selection()...), Action: p.action(listGaps)},
			{Name: "acknowledge", ArgsUsage: "[ID]", Usage: "stop reporting gaps as a problem: by ID, --group or --destination, or all",
				Description: "The gaps stay listed. Without this command, a gap is reported as a problem for a day. The findings of\n" +
					"verify are reported until they are resolved or acknowledged.",
				Flags: adminFlags(append(selection(),
					&cli.BoolFlag{Name: "findings", Usage: "acknowledge the findings of verify instead of gaps"})...),
				Action: p.action(acknowledgeGaps)},
		},
	}
}

// readGapSelection returns the filter that --tenant, --group and --destination give to the `gap` commands.
func readGapSelection(c *invocation) (api.GapChange, error) {
	selected := api.GapChange{Tenant: c.String("tenant"), Group: c.String("group"), Destination: c.String("destination")}
	if selected.Tenant != "" && selected.Group == "" {
		return selected, usageErrorf(c.Context, "--tenant: expected --group too")
	}
	return selected, nil
}

// listGaps runs `gap list`, which shows the periods that are missing for a whole group (HA pair) or at a destination,
// and how to restore them. list.Since is when the cluster began to record gaps; it is zero if it does not yet.
func listGaps(c *invocation) error {
	selected, err := readGapSelection(c)
	if err != nil {
		return err
	}
	var list api.GapList
	if err := c.nodeClient().read(api.GapsPath, &list); err != nil {
		return err
	}
	if err := c.checkGapFilter(selected, list.Gaps); err != nil {
		return err
	}
	all := len(list.Gaps)
	list.Gaps = slices.DeleteFunc(list.Gaps, func(g api.Gap) bool { return !g.Concerns(selected) })
	return c.out.print(list, func() {
		switch {
		case list.Since.IsZero():
			c.out.printWrapped("", "", "Gaps are not recorded yet: the cluster is still starting.")
		case all == 0:
			fmt.Fprintf(c.out, "No gaps since %s UTC, when the recording began.\n", timeText(list.Since))
		case len(list.Gaps) == 0:
			fmt.Fprintf(c.out, "None of %s matches.\n", humanize.Count(all, "listed gap"))
		default:
			printGaps(c.out, list.Gaps)
			c.printRefills(list.Gaps)
			c.proposeRefill(list.Gaps)
		}
	})
}

// printGaps prints a table of the periods of missing samples, and explains each cause that occurs in it. A gap whose
// group is still silent has neither an ID nor an end. Columns whose title begins with + need --wide.
func printGaps(out *printer, gaps []api.Gap) {
	timeOr := func(t time.Time, otherwise string) string {
		if t.IsZero() {
			return otherwise
		}
		return timeText(t)
	}
	t := newTable("ID", "GROUP", "DESTINATION", "FROM (UTC)", "TO (UTC)", "MISSING", "STATE", "CAUSE", "+FOUND", "+CLOSED BY", "+LATE SAMPLES")
	var causes []string
	for i := range gaps {
		g := &gaps[i]
		causes = append(causes, printable(g.Cause+": "+g.CauseText()))
		id, missing := "", g.MissingText(out.now())
		if g.ID != 0 {
			id = fmt.Sprint(g.ID)
		}
		if g.State == api.GapClosed || g.From.IsZero() {
			missing = ""
		}
		t.addRow(id, cmp.Or(g.GroupText(), "(several)"), cmp.Or(g.Destination, "(all)"), timeOr(g.From, "unknown"), timeOr(g.To, "now"),
			missing, g.State, g.Cause, out.agoText(g.FoundAt), g.ClosedBy, humanize.Number(g.LateSamples))
	}
	out.printTable(t)
	slices.Sort(causes)
	fmt.Fprintf(out, "\n%s\n", strings.Join(slices.Compact(causes), "\n"))
}

// printRefills prints what the automatic refill of each gap is waiting for, or why the cluster has given up on it. A
// refill copies the samples of a gap, a missing period, from the Prometheus servers to the storage.
func (c *invocation) printRefills(gaps []api.Gap) {
	for i := range gaps {
		if sentence := gaps[i].RefillText(); sentence != "" {
			fmt.Fprintln(c.out)
			c.say("%s", sentence)
		}
	}
}

// proposeRefill prints the refill command for the newest open gap, if there is one. That command restores the missing
// samples from the Prometheus servers.
func (c *invocation) proposeRefill(gaps []api.Gap) {
	for _, g := range slices.Backward(gaps) {
		if command := g.RefillCommand(); command != "" && g.State == api.GapOpen {
			fmt.Fprintln(c.out)
			if g.Site {
				c.say("%s", g.SiteAdvice())
				return
			}
			c.say("To restore a gap from the Prometheus servers, run on a node: %s", c.withOwnFile("`"+command+"`"))
			if sentence := g.QueryURLText(); sentence != "" {
				c.say("%s", sentence)
			}
			return
		}
	}
}

// acknowledgeGaps runs `gap acknowledge`. The selected gaps stay listed, but are no longer reported as a problem.
func acknowledgeGaps(c *invocation) error {
	command, err := readGapSelection(c)
	if err != nil {
		return err
	}
	if c.Bool("findings") {
		return acknowledgeFindings(c, command)
	}
	command.Op = "acknowledge"
	if c.Args().Present() {
		if command.ID, err = strconv.ParseUint(c.Args().First(), 10, 64); err != nil || command.ID == 0 {
			return usageErrorf(c.Context, "ID: expected a number from \"highlander gap list\", got %q", c.Args().First())
		}
	}
	var effect api.GapEffect
	if err := c.nodeClient().post(api.GapPath, command, &effect); err != nil {
		return err
	}
	if len(effect.Gaps) == 0 {
		return c.out.withChanged(false).printDone(effect, "No such gap is open.")
	}
	return c.out.withChanged(true).printDone(effect, "Acknowledged: %s.", humanize.Count(len(effect.Gaps), "gap"))
}

// acknowledgeFindings runs `gap acknowledge --findings`. Findings are the periods in which verify has found a storage
// to differ from the servers. They can be selected only by destination.
func acknowledgeFindings(c *invocation, selected api.GapChange) error {
	if c.Args().Present() || selected.Group != "" {
		return usageErrorf(c.Context, "--findings: expected neither an ID nor --group")
	}
	var effect api.FindingsEffect
	if err := c.nodeClient().post(api.FindingsPath, api.FindingsChange{Destination: selected.Destination}, &effect); err != nil {
		return err
	}
	if len(effect.Findings) == 0 {
		return c.out.withChanged(false).printDone(effect, "No finding is open.")
	}
	return c.out.withChanged(true).printDone(effect, "Acknowledged: %s. That time remains unverified.", humanize.Count(len(effect.Findings), "finding"))
}
