package main

import (
	"fmt"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
)

// printSaving prints how many samples came in and how many were kept for delivery. It prints nothing unless a standby,
// a server of an HA pair whose samples are normally not forwarded, has sent some.
//
// With --wide it also shows what happened to the standbys' samples. They were stored, were already in the log from the
// other server (covered), were missing but unsafe to store (withheld), were not compared (unexamined), or are still
// buffered (pending).
func printSaving(out *printer, groups []api.GroupStatus) {
	titles, cells := groupCells(groups)
	t := newTable(append(titles, "SENT BY STANDBYS", "STORED", "COVERED", "WITHHELD", "UNEXAMINED", "PENDING", "SAVED")...)
	hasStandbys := false
	for i := range groups {
		g := &groups[i]
		if s := &g.StandbySamples; s.Sent > 0 {
			hasStandbys = true
			t.addRow(append(cells(g), humanize.Number(s.Sent), humanize.Number(s.Stored), humanize.Number(s.Covered), reasonsText(s.Withheld),
				reasonsText(s.Unexamined), humanize.Number(s.Pending), api.SumThroughput(*g).Saved())...)
		}
	}
	if !hasStandbys {
		return
	}
	fmt.Fprintf(out, "%s.\n", api.SumThroughput(groups...))
	if !out.wide {
		return
	}
	fmt.Fprintln(out)
	out.printTable(t)
	for i := range groups {
		for _, own := range groups[i].OwnTargets {
			fmt.Fprintf(out, "In job %s of group %s, each source has a target of its own, and both are stored: %s, %s\n",
				printable(own.Job), printable(groups[i].Name), printable(own.OfCurrent), printable(own.OfStandby))
		}
	}
}
