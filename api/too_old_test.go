package api_test

import (
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/sitelink"
	"github.com/highlander-io/highlander/test/expect"
)

func hours(n uint64) *uint64 { return new(n * 3600) }

func TestCoveredOutageNamesTheLimitsThatEndSooner(t *testing.T) {
	const (
		window = " If other senders write to the same tenant, the oldest samples for a are refused after about 12 hours, " +
			"unless you raise the storage's out_of_order_time_window."
		ageLimit = " The sample_age_limit of a drops the oldest samples after about 20 hours."
	)
	for name, tt := range map[string]struct {
		a, b api.TooOldIn
		want string
	}{
		"no limit":                  {},
		"the disk ends sooner":      {a: api.TooOldIn{Window: hours(99), AgeLimit: hours(100)}},
		"a window":                  {api.TooOldIn{Window: hours(12)}, api.TooOldIn{Window: hours(24)}, window},
		"a window, then a limit":    {a: api.TooOldIn{Window: hours(12), AgeLimit: hours(20)}, want: window + ageLimit},
		"a limit within the window": {a: api.TooOldIn{Window: hours(20), AgeLimit: hours(20)}, want: ageLimit},
		"two with the same setting": {api.TooOldIn{Window: hours(12)}, api.TooOldIn{Window: new(*hours(12) - 1)}, strings.Replace(window, "for a", "for a and b", 1)},
	} {
		d := api.Document{Storage: api.StorageStatus{OutageCoveredSeconds: new(72 * 3600.0)}}
		d.Destinations = []api.DestinationStatus{{Name: "a", State: "up", TooOldIn: tt.a}, {Name: "b", State: "up", TooOldIn: tt.b}}
		expect.Equal(t, name, d.OutageCover(), "The disk covers an outage of about 3 days."+tt.want)
	}
}

func TestBacklogThatIsTooOldIsNamedEvenIfTheDiskIsFull(t *testing.T) {
	d := api.DestinationStatus{TooOldIn: api.TooOldIn{Window: hours(0), AgeLimit: hours(1)}}
	expect.Equal(t, "text", d.TooOldText(0), "The oldest ones are already too old for the storage's out_of_order_time_window, "+
		"if other senders write to the same tenant.")
}

func TestCentreCountsDownTheLimitsOfASite(t *testing.T) {
	const hour = time.Hour
	window, both := api.TooOldIn{Window: hours(12)}, api.TooOldIn{Window: hours(12), AgeLimit: hours(20)}
	for name, tt := range map[string]struct {
		wrote, reported time.Duration
		backlogSeconds  uint64
		limits          api.TooOldIn
		want            string
	}{
		"runs 1.13.0":                   {},
		"its disk ends sooner":          {limits: api.TooOldIn{Window: hours(99)}},
		"is sending":                    {0, 9 * time.Minute, 0, window, "after 12h if the tenant is shared"},
		"has a link, but no samples":    {20 * hour, time.Minute, 0, window, "after 12h if the tenant is shared"},
		"is cut off":                    {5 * hour, 5 * hour, 0, both, "in 7h if the tenant is shared, else in 15h"},
		"is cut off for long":           {13 * hour, 13 * hour, 0, window, "now if the tenant is shared"},
		"wrote after its last report":   {10 * time.Minute, 19 * time.Minute, 0, api.TooOldIn{AgeLimit: hours(1)}, "in 50m"},
		"was behind at its last report": {10 * time.Minute, 19 * time.Minute, 600, api.TooOldIn{AgeLimit: hours(1)}, "in 41m"},
	} {
		g := reportingSite(name, tt.wrote, tt.reported)
		g.Report.TooOldIn, g.Report.BacklogSeconds = tt.limits, tt.backlogSeconds
		d := api.Document{Groups: []api.GroupStatus{g}}
		expect.Equal(t, name, d.SiteRows(reportsNow)[0].TooOld, tt.want)
	}
}

func TestSiteWhoseSamplesAreDroppedSoonComesFirst(t *testing.T) {
	behind := func(name string, diskDays uint64, left api.TooOldIn) api.GroupStatus {
		g := reportingSite(name, 0, 0, sitelink.Problem{Kind: "destination_behind", Severity: api.Warning})
		g.Report.BacklogSeconds, g.Report.TimeToFullSeconds, g.Report.TooOldIn = 900, hours(24*diskDays), left
		return g
	}
	d := api.Document{Groups: []api.GroupStatus{
		behind("full in 10d", 10, api.TooOldIn{}), behind("drops in 4m", 24, api.TooOldIn{AgeLimit: new(uint64(240))}),
	}}
	expect.Equal(t, "first site", d.SiteRows(reportsNow)[0].Name, "drops in 4m")
}
