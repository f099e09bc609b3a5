package main

import (
	"bufio"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/common/model"
	"github.com/urfave/cli/v2"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cmd/internal/openmetrics"
	"github.com/highlander-io/highlander/internal/humanize"
)

func deadLetterCommand(p *program) *cli.Command {
	selection := func() []cli.Flag {
		return []cli.Flag{
			&cli.StringFlag{Name: "destination", Usage: "`NAME` select the dead letters of this destination"},
			&cli.StringFlag{Name: "reason", Usage: "`TEXT` select the dead letters whose response contains this text"},
			&cli.BoolFlag{Name: "all", Usage: "select all dead letters"},
		}
	}
	const noURL = "Run this command on any node: the web port does not serve dead letters, so there is no --url."
	return &cli.Command{
		Name:  "dead-letter",
		Usage: "samples that a destination refused permanently",
		Subcommands: []*cli.Command{
			{Name: "list", Aliases: []string{"ls"}, Usage: "all dead letters, with the destination's response",
				Description: noURL, Flags: adminFlags(wideFlag()), Action: p.action(listDeadLetters)},
			{Name: "show", ArgsUsage: "ID", Usage: "one dead letter, with its series",
				Description: noURL, Flags: adminFlags(wideFlag()), Action: p.action(showDeadLetter)},
			exportCommand(p, selection()),
			{Name: "retry", ArgsUsage: "[ID]", Usage: "send dead letters again: by ID, --destination, --reason or --all",
				Flags: adminFlags(selection()...), Action: p.action(changeDeadLetters("retry", "Sending again: %s with %s."))},
			{Name: "purge", ArgsUsage: "[ID]", Usage: "delete dead letters: by ID, --destination, --reason or --all",
				Flags: adminFlags(append(selection(), yesFlag())...), Action: p.action(changeDeadLetters("purge", "Dropped: %s with %s."))},
		},
	}
}

func readDeadLetters(c *invocation) (letters []api.DeadLetter, err error) {
	letters = []api.DeadLetter{}
	err = c.nodeClient().get("/v1/dead-letters", &letters)
	return letters, err
}

func listDeadLetters(c *invocation) error {
	letters, err := readDeadLetters(c)
	if err != nil {
		return err
	}
	return c.out.print(letters, func() {
		if len(letters) == 0 {
			fmt.Fprintln(c.out, "There are no dead letters.")
			return
		}
		t := newTable("ID", "DESTINATION", "GROUP", "SAMPLES", "WHEN", "STATUS", "ANSWER", "+SOURCE", "+BYTES")
		for _, l := range letters {
			t.addRow(l.ID, l.Destination, deadLetterGroup(&l), humanize.Number(l.Samples), c.out.agoText(l.At), deadLetterStatus(&l), l.Answer, l.Source, humanize.Size(l.Bytes))
		}
		c.out.printTable(t)
	})
}

func deadLetterGroup(l *api.DeadLetter) string {
	return strings.TrimPrefix(l.Tenant+"/"+l.Group, "/")
}

func deadLetterStatus(l *api.DeadLetter) string {
	if l.Retrying {
		return "retrying"
	}
	return strconv.Itoa(l.Status)
}

func showDeadLetter(c *invocation) error {
	var letter api.DeadLetter
	if err := c.nodeClient().get("/v1/dead-letters/"+url.PathEscape(c.Args().First()), &letter); err != nil {
		return err
	}
	return c.out.print(letter, func() { printDeadLetter(c.out, &letter) })
}

func printDeadLetter(out *printer, l *api.DeadLetter) {
	for _, line := range [][2]string{
		{"id", l.ID},
		{"destination", l.Destination},
		{"group", deadLetterGroup(l)},
		{"source", l.Source},
		{"log entry", fmt.Sprint(l.Index)},
		{"refused", timeText(l.At) + " UTC, " + out.agoText(l.At)},
		{"samples", humanize.Number(l.Samples)},
		{"size", humanize.Size(l.Bytes)},
		{"status", deadLetterStatus(l)},
		{"answer", l.Answer},
	} {
		fmt.Fprintf(out, "%-12s %s\n", line[0], printable(line[1]))
	}
	fmt.Fprintln(out)
	t := newTable("SAMPLES", "HISTOGRAMS", "OLDEST (UTC)", "NEWEST (UTC)", "SERIES")
	for _, s := range l.Series {
		series := model.Metric{}
		for name, value := range s.Labels {
			series[model.LabelName(name)] = model.LabelValue(value)
		}
		t.addRow(humanize.Number(s.Samples), humanize.Number(s.Histograms), timeWithMillisecondsText(s.OldestMS), timeWithMillisecondsText(s.NewestMS), series.String())
	}
	out.printTable(t)
}

// changeDeadLetters returns the function of `dead-letter retry` or `dead-letter purge`. The argument and the flags select the dead letters.
// done is the message after success.
func changeDeadLetters(op, done string) func(*invocation) error {
	return func(c *invocation) error {
		selected := api.LetterSelection{ID: c.Args().First(), Destination: c.String("destination"), Reason: c.String("reason")}
		if (selected == api.LetterSelection{}) != c.Bool("all") {
			return usageErrorf(c.Context,
				"expected an ID, --destination, --reason or --all (alone); \"highlander dead-letter list\" shows all of them")
		}
		if op == "purge" {
			if err := confirmPurge(c, selected); err != nil {
				return err
			}
		}
		command := api.LetterChange{Op: op, LetterSelection: selected}
		var effect api.Effect
		if err := c.nodeClient().post("/v1/dead-letter", command, &effect); err != nil {
			return err
		}
		return c.out.withChanged(effect.Letters > 0).printDone(struct {
			api.LetterChange
			api.Effect
		}{command, effect}, done, humanize.Count(effect.Letters, "dead letter"), humanize.Count(effect.Samples, "sample"))
	}
}

func confirmPurge(c *invocation, selected api.LetterSelection) error {
	letters, err := readDeadLetters(c)
	if err != nil {
		return err
	}
	var n int
	var samples uint64
	for _, l := range letters {
		if selected.Matches(l.ID, l.Destination, l.Answer) {
			n++
			samples += l.Samples
		}
	}
	if n == 0 {
		return nil // no question is needed: there is nothing to lose
	}
	return c.confirm("This drops %s with %s. There is no other copy.", humanize.Count(n, "dead letter"), humanize.Count(samples, "sample"))
}

// exportCommand defines `dead-letter export`. Dead letters are samples that a storage has refused, and selection has
// the flags that choose among them. The output format is fixed, so the command has no --output.
func exportCommand(p *program, selection []cli.Flag) *cli.Command {
	flags := adminFlags(append(selection, &cli.StringFlag{Name: "tenant", Usage: "`TENANT` only the dead letters of this tenant"})...)
	return &cli.Command{
		Name: "export", ArgsUsage: "[ID]", Usage: "print the samples of all or selected dead letters as OpenMetrics text",
		Description: "The dead letters are kept. The format has no native histograms or staleness markers, so these are omitted.\n" +
			"\n" +
			"    highlander dead-letter export --destination lts > refused.om\n" +
			"    promtool tsdb create-blocks-from openmetrics refused.om blocks",
		Flags:  slices.DeleteFunc(flags, func(f cli.Flag) bool { return f.Names()[0] == "output" }),
		Action: p.action(exportDeadLetters),
	}
}

// exportDeadLetters runs `dead-letter export`. It prints the samples that destinations have refused as OpenMetrics
// text, and reports on standard error what that format cannot represent.
func exportDeadLetters(c *invocation) error {
	letters, err := selectForExport(c)
	if err != nil {
		return err
	}
	export := openmetrics.New()
	for _, l := range letters {
		var body api.LetterBody
		err := c.nodeClient().get("/v1/dead-letters/"+url.PathEscape(l.ID)+"/body", &body)
		if err == nil {
			err = export.AddBody(body.Protocol, body.Body)
		}
		if err != nil {
			return fmt.Errorf("dead letter %s: %w", printable(l.ID), err)
		}
	}
	// OpenMetrics cannot escape unprintable characters, so they are written unchanged unless the output is a terminal.
	unprintable := export.CountUnprintable()
	if unprintable > 0 && c.isTerminal {
		export.EscapeLabels()
	}
	out := bufio.NewWriter(c.out)
	samples := export.Write(out)
	if err := out.Flush(); err != nil {
		return err
	}
	switch {
	case unprintable > 0 && c.isTerminal:
		fmt.Fprintf(c.errOut, "warning: control characters in the labels of %s series are shown as \\uXXXX; "+
			"for an import, write the output to a file\n", humanize.Number(unprintable))
	case unprintable > 0:
		fmt.Fprintf(c.errOut, "warning: the output has control characters, in the labels of %s series: "+
			"do not print it to a terminal\n", humanize.Number(unprintable))
	}
	fmt.Fprintf(c.errOut, "Exported %s of %s.\n", humanize.Count(samples, "sample"), humanize.Count(len(letters), "dead letter"))
	for reason, n := range export.LeftOut() {
		fmt.Fprintf(c.errOut, "warning: left out %s: %s\n", humanize.Count(n, "sample"), reason)
	}
	return nil
}

// selectForExport returns the dead letters (samples that a storage has refused) that the argument and the flags select.
// They must all belong to one tenant, because OpenMetrics text cannot record the tenant of a sample.
func selectForExport(c *invocation) ([]api.DeadLetter, error) {
	selected := api.LetterSelection{ID: c.Args().First(), Destination: c.String("destination"), Reason: c.String("reason")}
	letters, err := readDeadLetters(c)
	if err != nil {
		return nil, err
	}
	letters = slices.DeleteFunc(letters, func(l api.DeadLetter) bool {
		return !selected.Matches(l.ID, l.Destination, l.Answer) || c.IsSet("tenant") && l.Tenant != c.String("tenant")
	})
	if len(letters) == 0 && (selected != api.LetterSelection{} || c.IsSet("tenant")) {
		return nil, errors.New("no dead letter matches: `highlander dead-letter list` shows all of them")
	}
	var tenants []string
	for _, l := range letters {
		tenants = append(tenants, "--tenant "+humanize.ShellWord(l.Tenant))
	}
	slices.Sort(tenants)
	if tenants = slices.Compact(tenants); len(tenants) > 1 {
		return nil, fmt.Errorf("these dead letters belong to several tenants; export each with one of: %s",
			strings.Join(tenants, ", "))
	}
	return letters, nil
}
