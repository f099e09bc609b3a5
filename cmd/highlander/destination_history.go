package main

import (
	"fmt"
	"net/url"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
)

func showDestinationHistory(c *invocation) error {
	var history api.DestinationHistory
	if err := c.nodeClient().read(api.DestinationHistoryPath+"?name="+url.QueryEscape(c.Args().First()), &history); err != nil {
		return err
	}
	return c.out.print(history, func() { printDestinationHistory(c.out, &history) })
}

// printDestinationHistory prints a storage's uptime, a table of its traffic and downtime per day, and its latest
// outages. If no request or outage has been recorded yet (NotTried), it prints only the summary.
func printDestinationHistory(out *printer, h *api.DestinationHistory) {
	out.printWrapped("", "", h.Summary())
	if h.NotTried {
		return
	}
	days := newTable("DAY", "SENT", "UPTIME", "OUTAGES", "DOWN")
	for _, d := range h.Days {
		down := ""
		if d.DownSeconds > 0 {
			down = humanize.Seconds(d.DownSeconds)
		}
		days.addRow(d.Date, humanize.Size(d.SentBytes), api.UptimeText(d.Uptime), humanize.Number(d.Outages), down)
	}
	fmt.Fprintln(out)
	out.printTable(days)
	if len(h.Outages) == 0 {
		return
	}
	outages := newTable("OUTAGE BEGAN", "LASTED", "CAUSE")
	for _, o := range h.Outages {
		outages.addRow(timeText(o.From), o.LengthText(), o.Cause)
	}
	fmt.Fprintln(out)
	out.printTable(outages)
	if h.OutageCount > uint64(len(h.Outages)) {
		fmt.Fprintf(out, "These are the last %d of %s outages.\n", len(h.Outages), humanize.Number(h.OutageCount))
	}
}
