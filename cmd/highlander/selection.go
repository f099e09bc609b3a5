package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/verify/compare"
)

// checkGroupFilter returns an error if the cluster has no group (HA pair) with this tenant and name. Otherwise a filter
// with a typo would match nothing, and look like "all is well". A nil tenant or name matches any.
func checkGroupFilter(doc *api.Document, tenant, name *string) error {
	if doc.GroupsLeftOut > 0 { // the group may be one of these
		return nil
	}
	matches := func(want *string, value string) bool { return want == nil || *want == value }
	for i := range doc.Groups {
		if matches(tenant, doc.Groups[i].Tenant) && matches(name, doc.Groups[i].Name) {
			return nil
		}
	}
	var unknown []string
	if name != nil {
		unknown = append(unknown, fmt.Sprintf("group %q", *name))
	}
	if tenant != nil && (*tenant != "" || name == nil) {
		unknown = append(unknown, fmt.Sprintf("tenant %q", *tenant))
	}
	if len(unknown) == 0 {
		return nil
	}
	return fmt.Errorf("there is no %s: `highlander source list` shows the groups and their tenants", strings.Join(unknown, " of "))
}

// checkGroupFlags returns an error if --tenant and --group match no group (HA pair) of the cluster, so that a typo does
// not pass as an empty result. It asks the node only if one of the flags is set.
func (c *invocation) checkGroupFlags() error {
	valueOf := func(flag string) *string {
		if !c.IsSet(flag) {
			return nil
		}
		return new(c.String(flag))
	}
	if !c.IsSet("tenant") && !c.IsSet("group") {
		return nil
	}
	doc, err := c.readReplicatedState()
	if err != nil {
		return err
	}
	return checkGroupFilter(&doc, valueOf("tenant"), valueOf("group"))
}

// checkGapFilter returns an error if the filter names a group or destination that appears neither in the cluster nor in
// a gap (a period of missing samples), so that a typo does not pass as "no gaps". A gap can outlive its group or
// destination.
func (c *invocation) checkGapFilter(filter api.GapChange, gaps []api.Gap) error {
	if filter.Group == "" && filter.Destination == "" {
		return nil
	}
	doc, err := c.readReplicatedState()
	if err != nil {
		return err
	}
	isOfGroup := func(g api.Gap) bool { return g.Tenant == filter.Tenant && g.Group == filter.Group }
	if filter.Group != "" && !slices.ContainsFunc(gaps, isOfGroup) {
		if err := checkGroupFilter(&doc, &filter.Tenant, &filter.Group); err != nil {
			return err
		}
	}
	hasGap := slices.ContainsFunc(gaps, func(g api.Gap) bool { return g.Destination == filter.Destination })
	exists := slices.ContainsFunc(doc.Destinations, func(d api.DestinationStatus) bool { return d.Name == filter.Destination })
	if filter.Destination == "" || hasGap || exists {
		return nil
	}
	return fmt.Errorf("there is no destination %q: `highlander destination list` shows the destinations", filter.Destination)
}

// readPeriod returns the period from --since to --until. An end in the future becomes now, and an empty period is a
// usage error.
func (c *invocation) readPeriod() (compare.Period, error) {
	now := c.now()
	var times [2]time.Time
	for i, flag := range []string{"since", "until"} {
		var isValid bool
		if times[i], isValid = parseTime(c.String(flag), now); !isValid {
			return compare.Period{}, usageErrorf(c.Context, "--%s: expected an age such as 90m or 2d, or a date such as "+
				"2026-03-01 or 2026-03-01T08:00:00Z, got %q", flag, c.String(flag))
		}
	}
	since, until := times[0], times[1]
	if until.After(now) {
		until = now
	}
	if since.UnixMilli() >= until.UnixMilli() {
		return compare.Period{}, usageErrorf(c.Context, "--since must be before --until, but the period is from %s to %s UTC",
			timeText(since), timeText(until))
	}
	return compare.Period{From: max(since.UnixMilli(), 0), To: until.UnixMilli()}, nil
}

// parseTime reads an age, a date, or seconds since 1970. It accepts every form in which a command prints a time. A date
// without a zone is in UTC, as all output is.
func parseTime(input string, now time.Time) (time.Time, bool) {
	input = strings.TrimSuffix(strings.Join(strings.Fields(input), " "), " UTC")
	if input == "now" {
		return now, true
	}
	if age, isAge := config.ParseDuration(strings.TrimSuffix(input, " ago")); isAge {
		return now.Add(-time.Duration(age)), true
	}
	for _, layout := range []string{
		time.RFC3339, "2006-01-02T15:04Z07:00", "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateTime, "2006-01-02 15:04", time.DateOnly,
	} {
		if t, err := time.Parse(layout, input); err == nil {
			return t, true
		}
	}
	const digitsOfUnixTime = 10 // a shorter number is an age without its unit
	if seconds, err := strconv.ParseUint(input, 10, 64); err == nil {
		return time.Unix(int64(seconds), 0), len(input) == digitsOfUnixTime
	}
	return parseRecentTime(input, now.UTC())
}

// parseRecentTime reads a time without a year or without a date, such as "Mar 01 08:00:00", "Monday 08:00" or "08:00".
// It returns the most recent time that matches.
func parseRecentTime(input string, now time.Time) (time.Time, bool) {
	const day = 24 * time.Hour
	for midnight := now.Truncate(day); now.Sub(midnight) <= 367*day; midnight = midnight.Add(-day) {
		for _, date := range []string{"", "Monday ", "Jan 2 ", "Jan 02 "} {
			clock, isOfDay := strings.CutPrefix(input+" ", midnight.Format(date))
			if !isOfDay {
				continue
			}
			for _, layout := range []string{"15:04:05 ", "15:04 ", ""} {
				t, err := time.Parse(time.DateOnly+"T"+layout, midnight.Format(time.DateOnly)+"T"+clock)
				if err == nil && !t.After(now) {
					return t, true
				}
			}
		}
	}
	return time.Time{}, false
}
