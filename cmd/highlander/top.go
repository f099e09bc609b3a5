package main

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"

	"github.com/urfave/cli/v2"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
)

func topCommand(p *program) *cli.Command {
	return &cli.Command{
		Name: "top", Usage: "which groups, jobs and metrics send the most, and have the most series",
		Description: "This command reads the last minute of the log, which takes seconds at a large site. Bytes are measured in the log,\n" +
			"before write_relabel_configs. NEW counts the series that were not there in the previous minute. With --metric,\n" +
			"the command also shows the label with the most values.\n" +
			"\n" +
			"To drop a job or metric, print a rule with --drop-rule. Copy the rule to a destination, and then to the servers'\n" +
			"metric_relabel_configs. Changing their remote_write instead would lose the samples that they have not sent yet.\n" +
			"\n" +
			"    highlander top --job kubelet --metric rest_client_requests_total --drop-rule",
		Flags: readFlags(
			&cli.StringFlag{Name: "tenant", Usage: "`TENANT` only the samples of this tenant"},
			&cli.StringFlag{Name: "group", Usage: "`GROUP` only the samples of this group"},
			&cli.StringFlag{Name: "job", Usage: "`JOB` only the series of this job; '' for those without one"},
			&cli.StringFlag{Name: "metric", Usage: "`NAME` only the series with this metric name"},
			&cli.StringFlag{Name: "sort", Value: api.SortByBytes, Usage: "`COLUMN` bytes, series or new"},
			&cli.Uint64Flag{Name: "limit", Value: 10, Usage: "`N` rows per table"},
			&cli.BoolFlag{Name: "drop-rule", Usage: "print the write_relabel_configs that drop --job, --metric, or that metric of that job"},
		),
		Action: p.action(showTop),
	}
}

// showTop runs `top`, which lists the groups, jobs and metrics that send the most. With --drop-rule it prints the
// relabelling rule that drops the selected job or metric instead.
func showTop(c *invocation) error {
	limit := c.Uint64("limit")
	if limit < 1 || limit > api.TopLinesMax {
		return usageErrorf(c.Context, "--limit: expected a number from 1 to %d, got %d", api.TopLinesMax, limit)
	}
	if err := api.CheckTopSort(c.String("sort")); err != nil {
		return usageErrorf(c.Context, "--sort: %v", err)
	}
	query := url.Values{"limit": {strconv.FormatUint(limit, 10)}}
	for _, key := range []string{"tenant", "group", "job", "metric"} {
		if c.IsSet(key) {
			query.Set(key, c.String(key))
		}
	}
	isFiltered := len(query) > 1
	if c.IsSet("sort") {
		query.Set("sort", c.String("sort"))
	}
	var match []api.LabelValue
	for _, flag := range []struct{ name, label string }{{"job", "job"}, {"metric", "__name__"}} {
		if query.Has(flag.name) {
			match = append(match, api.LabelValue{Label: flag.label, Value: query.Get(flag.name)})
		}
	}
	wantsRule := c.Bool("drop-rule")
	if wantsRule && (len(match) == 0 || query.Has("group") || query.Has("tenant")) {
		return usageErrorf(c.Context, "--drop-rule: expected --job or --metric, and neither --group nor --tenant: a rule sees only labels")
	}
	top, err := awaitTop(c, query)
	if err != nil {
		return err
	}
	if len(top.Groups) == 0 && !c.out.json { // in JSON, an empty result is clear enough
		if err := c.checkGroupFlags(); err != nil {
			return err
		}
	}
	if !wantsRule {
		return c.out.print(top, func() { printTop(c.out, &top, isFiltered) })
	}
	rule := api.DropRule(match...)
	return c.out.print(struct {
		Rule    string      `json:"rule"`
		Dropped api.Traffic `json:"dropped"`
	}{rule, top.Selected}, func() {
		fmt.Fprintf(c.out, "# drops %s samples/s, %s of the bytes\n%s", humanize.Rate(top.Selected.SamplesPerSecond), top.Selected.ShareText(), rule)
	})
}

// awaitTop polls the node until it has finished reading its log. Until then, the node holds each request for a second.
func awaitTop(c *invocation, query url.Values) (api.Top, error) {
	const requestsMax = 600
	query.Set(api.TopProgressKey, "1")
	node, showProgress := c.nodeClient(), c.progressPrinter("counting the series")
	for range requestsMax {
		var top api.Top
		if err := node.read(api.TopPath+"?"+query.Encode(), &top); err != nil || top.Progress == nil {
			return top, err
		}
		showProgress(*top.Progress)
	}
	return api.Top{}, errors.New("the node has not read its log within ten minutes; try a node that is less busy")
}

// printTop prints the result of `top`: the total traffic, the share that the filters select, and a table each of the
// groups, jobs and metrics that send the most. NEW counts the series that were absent in the previous minute.
func printTop(out *printer, top *api.Top, isFiltered bool) {
	fmt.Fprintln(out, top.Summary())
	if isFiltered {
		fmt.Fprintf(out, "Selected: %s samples/s, %s of the bytes.\n", humanize.Rate(top.Selected.SamplesPerSecond), top.Selected.ShareText())
	}
	if l := top.Label; l != nil {
		fmt.Fprintf(out, "The label with the most values is %s: %s.\n", printable(l.Name), l.ValuesText())
	}
	for _, list := range []struct {
		title string
		lines []api.TopLine
	}{{"GROUP", top.Groups}, {"JOB", top.Jobs}, {"METRIC", top.Metrics}} {
		if len(list.lines) == 0 {
			continue
		}
		t := newTable("BYTES", "SAMPLES/S", "+BYTES/S", "SERIES", "NEW", list.title)
		if slices.ContainsFunc(list.lines, func(l api.TopLine) bool { return l.Tenant != "" }) {
			t.titles = append(t.titles, "TENANT")
		}
		for _, l := range list.lines {
			t.addRow(l.ShareText(), humanize.Rate(l.SamplesPerSecond), humanize.Size(int64(l.BytesPerSecond)),
				top.SeriesText(l.Traffic), top.NewSeriesText(l.Traffic), l.Name, l.Tenant)
		}
		fmt.Fprintln(out)
		out.printTable(t)
	}
}
