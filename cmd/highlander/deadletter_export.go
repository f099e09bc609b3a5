package main

import (
	"bufio"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cmd/internal/openmetrics"
	"github.com/highlander-io/highlander/internal/humanize"
)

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
