package egress

import (
	"testing"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress/profile"
)

func TestGrafanaCloudIsNotRegroupedByDefault(t *testing.T) {
	for _, tt := range []struct {
		host, repeats string
		want          profile.Fact
	}{
		{"stack.grafana.net", config.RepeatsAuto, profile.No},
		{"stack.grafana.net:443", "", profile.No},
		{"Stack.Grafana.net.", "", profile.No},
		{"stack.grafana.net", config.RepeatsAccepted, profile.Yes},
		{"grafana.net.example", config.RepeatsAuto, profile.Unknown},
	} {
		d := Destination{RemoteWrite: config.RemoteWrite{URL: "https://" + tt.host + "/api/prom/push", AcceptsRepeats: tt.repeats}}
		if got := d.declared().AcceptsRepeats; got != tt.want {
			t.Errorf("%+v: got %v", tt, got)
		}
	}
}

func TestALongDeadlineStillRegroupsForGrafanaCloud(t *testing.T) {
	c, _, err := config.Parse([]byte("remote_write: [{url: 'https://stack.grafana.net/api/prom/push', queue_config: {batch_send_deadline: 1m}}]"))
	if err != nil {
		t.Fatal(err)
	}
	d := Destination{RemoteWrite: c.RemoteWrite[0]}
	if got, warnings := d.declared().AcceptsRepeats, c.Warnings(); got != profile.Unknown || len(warnings) != 1 {
		t.Errorf("got %v and %v", got, warnings)
	}
}
