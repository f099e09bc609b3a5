package status

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
)

func TestHowLongSamplesCanStillWait(t *testing.T) {
	const hour, unset = time.Hour, -1
	for name, tt := range map[string]struct {
		window, ageLimit, waited, lateBy time.Duration
		want                             string
	}{
		"no limit":                    {unset, 0, hour, 0, `{}`},
		"no backlog":                  {2 * hour, 0, 0, 0, `{"out_of_order_time_window":7200}`},
		"an outage":                   {2 * hour, 3 * hour, hour, 0, `{"out_of_order_time_window":3600,"sample_age_limit":7200}`},
		"beyond the window":           {2 * hour, 0, 5 * hour, 0, `{"out_of_order_time_window":0}`},
		"a storage without a window":  {0, 0, time.Minute, 0, `{"out_of_order_time_window":3540}`},
		"a short age limit":           {unset, 19 * time.Minute, time.Minute, 0, `{"sample_age_limit":1080}`},
		"late samples are in transit": {2 * hour, 0, time.Second, hour, `{"out_of_order_time_window":7199}`},
		"late samples are waiting":    {2 * hour, 0, time.Minute, hour, `{"out_of_order_time_window":3540}`},
	} {
		to := config.RemoteWrite{Name: "lts", QueueConfig: config.QueueConfig{SampleAgeLimit: config.Duration(tt.ageLimit)}}
		if tt.window != unset {
			to.OutOfOrderTimeWindow = new(config.Duration(tt.window))
		}
		d := api.DestinationStatus{Name: "lts", Backlog: api.Backlog{OldestSeconds: tt.waited.Seconds()}}
		got := forecastTooOld([]config.RemoteWrite{{Name: "other"}, to}, &d, tt.lateBy)
		expect.Equal(t, name, string(expect.Value(json.Marshal(got))), tt.want)
	}
}
