package main

import (
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/prometheus/common/model"
	"github.com/urfave/cli/v2"

	"github.com/highlander-io/highlander/api"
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
		return c.out.printDone(struct {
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
