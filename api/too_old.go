package api

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/internal/sitelink"
)

// TooOldIn has the seconds for which a destination's oldest samples can still wait, by the setting that limits their age.
type TooOldIn = sitelink.TooOldIn

const otherSenders = "other senders write to the same tenant"

// TooOldText says when the oldest waiting samples become too old. It follows a sentence about them, and has only the
// limits that end within disk seconds. It is empty if there are none.
func (d *DestinationStatus) TooOldText(disk float64) string {
	var sentences []string
	add := func(seconds *uint64, limit string) {
		switch {
		case seconds == nil:
		case *seconds == 0:
			sentences = append(sentences, "The oldest ones are already too old for "+limit)
		default:
			sentences = append(sentences,
				fmt.Sprintf("After another %s, the oldest ones are too old for %s", humanize.Seconds(float64(*seconds)), limit))
		}
	}
	left := d.TooOldIn.Within(disk)
	add(left.Window, "the storage's out_of_order_time_window, if "+otherSenders+".")
	add(left.AgeLimit, "sample_age_limit, and are dropped.")
	return strings.Join(sentences, " ")
}

// describeAgeLimits returns the sentences about the limits that end an outage within disk seconds, each after a space.
func (d *Document) describeAgeLimits(disk float64) (sentences string) {
	if names, length := d.findNearest(func(t TooOldIn) *uint64 { return t.Within(disk).Window }); names != "" {
		sentences += fmt.Sprintf(" If %s, the oldest samples for %s are refused after %s, "+
			"unless you raise the storage's out_of_order_time_window.", otherSenders, names, length)
	}
	if names, length := d.findNearest(func(t TooOldIn) *uint64 { return t.Within(disk).AgeLimit }); names != "" {
		sentences += fmt.Sprintf(" The sample_age_limit of %s drops the oldest samples after %s.", names, length)
	}
	return sentences
}

// findNearest returns in words which destinations reach a limit first, and when. It compares the rounded times, so that
// destinations with the same setting do not take turns.
func (d *Document) findNearest(limitOf func(TooOldIn) *uint64) (names, length string) {
	nearest := math.Inf(1)
	for i := range d.Destinations {
		if seconds := limitOf(d.Destinations[i].TooOldIn); seconds != nil {
			nearest = min(nearest, float64(*seconds))
		}
	}
	length = humanize.About(nearest)
	var list []string
	for i := range d.Destinations {
		if seconds := limitOf(d.Destinations[i].TooOldIn); seconds != nil && humanize.About(float64(*seconds)) == length {
			list = append(list, d.Destinations[i].Name)
		}
	}
	if more := len(list) - namedDestinationsMax; more > 1 {
		list = append(list[:namedDestinationsMax], humanize.Number(more)+" more")
	}
	return humanize.Names(list), length
}

// isSiteWaiting reports whether the oldest samples of a site that has reported are probably getting older.
func (g *GroupStatus) isSiteWaiting(now time.Time) bool {
	return g.isCutOff(now) || g.Report.BacklogSeconds >= 60
}

// SiteTooOldIn returns how long the oldest samples of a site that has reported can still wait. Like SiteTimeToFull, it
// assumes that a site that is cut off keeps collecting samples.
func (g *GroupStatus) SiteTooOldIn(now time.Time) TooOldIn {
	r := g.Report
	if !g.isSiteWaiting(now) {
		return r.TooOldIn
	}
	from := r.At
	if r.BacklogSeconds < 60 && g.LastWrite().After(from) { // it has kept up for up to ten minutes after its report
		from = g.LastWrite()
	}
	return r.TooOldIn.After(now.Sub(from))
}

// siteTooOldText says when a site's samples become too old, if that happens before its disk is full.
func siteTooOldText(g *GroupStatus, now time.Time) string {
	disk := g.SiteTimeToFull(now)
	if covered := g.Report.OutageCoveredSeconds; covered != nil && math.IsInf(disk, 1) {
		disk = float64(*covered)
	}
	var clauses []string
	add := func(seconds *uint64, condition string) {
		switch {
		case seconds == nil:
		case *seconds == 0:
			clauses = append(clauses, "now"+condition)
		case g.isSiteWaiting(now):
			clauses = append(clauses, "in "+humanize.Seconds(float64(*seconds))+condition)
		default:
			clauses = append(clauses, "after "+humanize.Seconds(float64(*seconds))+condition)
		}
	}
	left := g.SiteTooOldIn(now).Within(disk)
	add(left.Window, " if the tenant is shared")
	add(left.AgeLimit, "")
	return strings.Join(clauses, ", else ")
}
