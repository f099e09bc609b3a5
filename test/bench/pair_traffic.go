package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// sendDeadline is Prometheus' default of batch_send_deadline.
const sendDeadline = 5 * time.Second

// pairTraffic makes the requests of pairs whose servers name themselves by the labels of the Prometheus Operator. All
// pairs have the same targets, each of which has an `up`.
type pairTraffic struct {
	site     *kubernetes
	interval time.Duration
}

func newPairTraffic(series int, interval time.Duration) *pairTraffic {
	site := newKubernetes(series, time.Now())
	var withUps []kubernetesSeries
	for i, s := range site.series {
		withUps = append(withUps, s)
		if i+1 == series || site.series[i+1].offset != s.offset || !slices.Equal(site.series[i+1].target, s.target) {
			withUps = append(withUps, upSeriesOf(s))
		}
	}
	site.series = withUps
	return &pairTraffic{site, interval}
}

// upSeriesOf returns the `up` of the target of a series.
func upSeriesOf(s kubernetesSeries) kubernetesSeries {
	labels := slices.DeleteFunc(slices.Clone(s.labels), func(l prompb.Label) bool {
		return externalLabels[l.Name] == "" && !slices.Contains(s.target, l.Name)
	})
	labels = slices.Insert(labels, 0, prompb.Label{Name: "__name__", Value: "up"})
	return kubernetesSeries{labels: labels, target: s.target, offset: s.offset, change: constant, value: 1}
}

// timeFor returns the time in which a server scrapes a number of samples.
func (t *pairTraffic) timeFor(samples int) time.Duration {
	return t.interval * time.Duration(samples) / time.Duration(len(t.site.series))
}

// pairServer is one server of a pair.
type pairServer struct {
	*pairTraffic
	group, replica string
	start          time.Time // of its first scrape
	sent           int       // samples in its requests so far
}

// servers returns both servers of each pair. Their first scrapes are spread over the interval that begins at start.
func (t *pairTraffic) servers(pairs int, start time.Time) (list []*pairServer) {
	for replica := range 2 {
		for pair := range pairs {
			list = append(list, &pairServer{
				pairTraffic: t, group: fmt.Sprint("monitoring/team-", pair), replica: fmt.Sprint("prometheus-k8s-", replica),
				start: start.Add(t.interval * time.Duration(len(list)) / time.Duration(2*pairs+1)),
			})
		}
	}
	return list
}

// timeOf returns when the server scrapes its sample with this number.
func (p *pairServer) timeOf(sample int) time.Time {
	all := p.site.series
	offset := p.interval / time.Duration(scrapeInterval.Milliseconds()) * time.Duration(all[sample%len(all)].offset)
	return p.start.Add(p.interval*time.Duration(sample/len(all)) + offset)
}

// nextRequest returns the size of the server's next request, and when it is full or has waited long enough.
func (p *pairServer) nextRequest() (samples int, due time.Time) {
	due = p.timeOf(p.sent).Add(sendDeadline)
	for p.timeOf(p.sent + samples).Before(due) {
		if samples++; samples == seriesPerRequest {
			return samples, p.timeOf(p.sent + samples - 1)
		}
	}
	return samples, due
}

// nextBody returns the server's next request. A series that changes grows with time, so both servers see one counter.
func (p *pairServer) nextBody(s *harness.Stage, samples int) []byte {
	request := prompb.WriteRequest{Timeseries: make([]prompb.TimeSeries, samples)}
	all := p.site.series
	for i := range request.Timeseries {
		series := &all[p.sent%len(all)]
		at := p.timeOf(p.sent).UnixMilli()
		value := series.value
		if name := series.labels[0].Value; strings.HasSuffix(name, "_total") || strings.HasPrefix(name, "http_") {
			value += float64((at - p.site.start + time.Hour.Milliseconds()) / int64(100+p.sent%len(all)%900))
		}
		request.Timeseries[i] = prompb.TimeSeries{
			Labels: p.withOwnLabels(series.labels), Samples: []prompb.Sample{{Value: value, Timestamp: at}},
		}
		p.sent++
	}
	raw, err := request.Marshal()
	expect.NoError(s, err)
	return slices.Clone(snappy.Encode(nil, raw))
}

func (p *pairServer) withOwnLabels(labels []prompb.Label) []prompb.Label {
	own := make([]prompb.Label, 0, len(labels)+1)
	for _, l := range labels {
		own = append(own, l)
		if l.Name == "prometheus" {
			own[len(own)-1].Value = p.group
			own = append(own, prompb.Label{Name: "prometheus_replica", Value: p.replica})
		}
	}
	return own
}
