package api

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/internal/humanize"
)

// DestinationHistory has the outages of a destination and the bytes sent to it: today, and on the seven days before.
type DestinationHistory struct {
	Name        string        `json:"name"`
	Since       time.Time     `json:"since"` // where the period begins; it ends now
	Uptime      float64       `json:"uptime_ratio"`
	OutageCount uint64        `json:"outage_count"`
	Longest     *Outage       `json:"longest_outage,omitempty"`
	Days        []DeliveryDay `json:"days"`    // the oldest first
	Outages     []Outage      `json:"outages"` // the latest ones, the oldest first
	// NotTried is true if no request and no outage has been recorded yet. The uptimes are meaningless in that case.
	NotTried bool `json:"not_tried,omitempty"`
}

// DeliveryDay has the totals of one day in UTC.
type DeliveryDay struct {
	Date        string  `json:"date"`
	SentBytes   uint64  `json:"sent_bytes"`
	Outages     uint64  `json:"outages"` // those that ended on this day, or still last
	DownSeconds float64 `json:"down_seconds"`
	Uptime      float64 `json:"uptime_ratio"`
}

// Outage is a period in which a destination accepted nothing.
type Outage struct {
	From    time.Time `json:"from"`
	Seconds float64   `json:"seconds"`
	Ongoing bool      `json:"ongoing,omitempty"`
	Cause   string    `json:"cause"` // the first error
}

// LengthText says how long the outage lasted.
func (o Outage) LengthText() string {
	if o.Ongoing {
		return humanize.Seconds(o.Seconds) + " so far"
	}
	return humanize.Seconds(o.Seconds)
}

// UptimeText writes a ratio in percent. It rounds down, so that 100 % means no outage.
func UptimeText(ratio float64) string { return fmt.Sprintf("%g %%", math.Floor(ratio*10000)/100) }

// Summary describes the period in a sentence.
func (h *DestinationHistory) Summary() string {
	const minute = "2006-01-02 15:04"
	if h.NotTried {
		return "Not tried yet: no delivery or outage has been recorded."
	}
	if h.Longest == nil {
		return fmt.Sprintf("No outage since %s UTC.", h.Since.Format(minute))
	}
	return fmt.Sprintf("Uptime %s since %s UTC, with %s. The longest began %s and lasted %s.", UptimeText(h.Uptime),
		h.Since.Format(minute), humanize.Count(h.OutageCount, "outage"), h.Longest.From.Format(minute), h.Longest.LengthText())
}

// OutageCover describes how long an outage of the destinations the log can buffer. It is empty if that is unknown. It
// is also empty during an outage, because the problem for the outage already says when the log will be full.
func (d *Document) OutageCover() string {
	isDown := slices.ContainsFunc(d.Destinations, func(to DestinationStatus) bool { return to.State != "up" })
	if d.Stale || d.Storage.Full || isDown || d.Storage.OutageCoveredSeconds == nil {
		return ""
	}
	covered, limit := humanize.About(*d.Storage.OutageCoveredSeconds), d.Storage.OutageLimit
	if limit == nil {
		return "The disk covers an outage of " + covered + "."
	}
	effect := "all writes are rejected"
	if limit.DropsOldest {
		effect = "its oldest samples are dropped"
	}
	return fmt.Sprintf("The disk covers an outage of %s. The max_backlog_bytes of %s covers %s; after that, %s.",
		humanize.About(limit.DiskSeconds), limit.Destination, covered, effect)
}
