package late_test

import (
	"testing"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/ingest/fixture"
	"github.com/highlander-io/highlander/ingest/late"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/situations"
)

func TestSharedSituations(t *testing.T) {
	for _, s := range situations.All {
		t.Run(s.Name, func(t *testing.T) {
			site, counted := s.Build()
			var request []prompb.TimeSeries
			show := func(server []*situations.Series, use func(late.Body)) {
				for at := int64(situations.Start); at < situations.End; at += situations.Interval {
					request = situations.Round(server, at)
					scan := fixture.Scan(t, request...)
					use(late.Body{Request: scan, Hashes: scan.AppendHashes(nil, wire.Labels{})})
				}
			}
			c := newCloser(t, situations.From, situations.To, situations.Interval)
			show(site.Current, c.AddLogged)
			show(site.Standby, c.Survey)
			c.EndSurvey()
			show(site.Standby, c.Judge)
			expect.NoError(t, c.EndJudging())
			taken := 0
			show(site.Standby, func(b late.Body) {
				pick, _ := c.Take(b, late.Verdicts{})
				for _, i := range pick {
					if situations.HasLabels(request[i], counted) {
						taken++
					}
				}
			})
			expect.Equal(t, "samples taken", taken, s.Taken.Late)
		})
	}
}
