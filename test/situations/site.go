package situations

import (
	"slices"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
)

// Times in milliseconds. The current source has a round of scrapes at From, and its next one at To.
const (
	Interval = 15_000
	Start    = 1_500_000_000_000
	From     = Start + 20*Interval
	To       = From + 5*Interval
	End      = To + 20*Interval

	standbyDelay = 3000
)

// IsInHole says whether a time is in one of the four rounds that the current source has missed.
func IsInHole(at int64) bool { return at >= From+Interval && at < To }

// Series is what one server has of a series.
type Series struct {
	Labels  labels.Labels
	Samples []prompb.Sample
}

func (s *Series) remove(from, to int64) {
	s.Samples = slices.DeleteFunc(s.Samples, func(p prompb.Sample) bool { return from <= p.Timestamp && p.Timestamp < to })
}

// Site has the series of two servers.
type Site struct{ Current, Standby []*Series }

// Build returns the site of a situation, and the labels of the series that is counted.
func (s Situation) Build() (*Site, labels.Labels) {
	site := new(Site)
	site.scrape(app)
	return site, s.Prepare(site).Labels
}

// origin is a target or a group of rules: the labels of its series, and its moment within a round.
type origin struct {
	labels labels.Labels
	offset int64
}

var (
	app   = target("app", "app:80", 0)
	rules = origin{labels.FromStrings("job", "app"), 1000}
)

func target(job, instance string, offset int64) origin {
	return origin{labels.FromStrings("job", job, "instance", instance), offset}
}

func (o origin) with(name, value string) origin {
	return origin{labels.NewBuilder(o.labels).Set(name, value).Labels(), o.offset}
}

// values returns the value of a series at a time.
type values func(at int64) float64

func constant(v float64) values { return func(int64) float64 { return v } }

// rising counts the seconds, from 10,000 plus a difference.
func rising(difference float64) values {
	return func(at int64) float64 { return 10_000 + difference + float64(at-Start)/1000 }
}

// inHole has a value for each round of the hole, and the usual one otherwise.
func inHole(usual float64, within ...float64) values {
	return func(at int64) float64 {
		if IsInHole(at) {
			return within[(at-From)/Interval-1]
		}
		return usual
	}
}

func newSeries(o origin, metric string, delay int64, value values) *Series {
	s := &Series{Labels: o.with("__name__", metric).labels}
	for at := Start + o.offset + delay; at < End; at += Interval {
		s.Samples = append(s.Samples, prompb.Sample{Timestamp: at, Value: value(at)})
	}
	return s
}

func (s *Site) addToStandby(o origin, metric string, value values) *Series {
	series := newSeries(o, metric, standbyDelay, value)
	s.Standby = append(s.Standby, series)
	return series
}

// both gives a series to both servers, and returns the standby's.
func (s *Site) both(o origin, metric string, ofCurrent, ofStandby values) *Series {
	series := newSeries(o, metric, 0, ofCurrent)
	series.remove(From+Interval, To)
	s.Current = append(s.Current, series)
	return s.addToStandby(o, metric, ofStandby)
}

func (s *Site) scrape(o origin) {
	s.both(o, "up", constant(1), constant(1))
	s.both(o, "scrape_duration_seconds", constant(0.01), constant(0.01))
}

// scrapeSelfWithoutDuration returns the standby's `up`, which is taken if any part of its scrape is.
func (s *Site) scrapeSelfWithoutDuration(difference float64) *Series {
	self := target("prometheus", "localhost:9090", 500)
	s.both(self, "appended_total", rising(0), rising(difference))
	return s.both(self, "up", constant(1), constant(1))
}

// end takes a target from both servers.
func (s *Site) end(o origin, at int64) {
	for _, series := range slices.Concat(s.Current, s.Standby) {
		if series.Labels.Get("instance") == o.labels.Get("instance") {
			series.remove(at, End)
		}
	}
}

// Round returns what a server sends for the round that begins at a time.
func Round(server []*Series, at int64) (request []prompb.TimeSeries) {
	for _, series := range server {
		for _, p := range series.Samples {
			if at <= p.Timestamp && p.Timestamp < at+Interval {
				request = append(request, prompb.TimeSeries{Labels: prompb.FromLabels(series.Labels, nil), Samples: []prompb.Sample{p}})
			}
		}
	}
	return request
}

// HasLabels says whether a series of a request has exactly these labels.
func HasLabels(series prompb.TimeSeries, want labels.Labels) bool {
	return labels.Equal(series.ToLabels(new(labels.ScratchBuilder), nil), want)
}
