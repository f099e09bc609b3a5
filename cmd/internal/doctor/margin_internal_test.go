package doctor

import (
	"testing"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
)

func TestMarginIsComparedWithTheSlowestJob(t *testing.T) {
	for seconds, want := range map[float64]Finding{
		60:  {Fine, "standby.margin (1m30s) is enough for the longest scrape interval (1m)", ""},
		120: {Fine, "standby.margin (1m30s) is enough for the longest scrape interval (2m)", ""},
		300: {
			api.Warning, "job snmp of group us is scraped every 5m, but standby.margin is 1m30s: a switchover can leave a longer step between two scrapes",
			"Set standby.margin: 6m on every node.",
		},
		3600: {
			api.Warning, "job snmp of group us is scraped every 1h, but standby.margin is 1m30s: a switchover can leave a longer step between two scrapes",
			"standby.margin can be at most 15m. Scrape this job more often if that matters.",
		},
	} {
		d := &doctor{config: config.Default(), in: &Input{Status: api.Document{Groups: []api.GroupStatus{
			{Name: "eu", SlowestJob: api.SlowestJob{Name: "node", IntervalSeconds: 15}},
			{Name: "us", SlowestJob: api.SlowestJob{Name: "snmp", IntervalSeconds: seconds}},
		}}}}
		d.checkMargin()
		expect.Equal(t, "findings", len(d.found), 1)
		expect.Equal(t, "finding", d.found[0], want)
	}
}
