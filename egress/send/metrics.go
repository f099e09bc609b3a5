package send

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/highlander-io/highlander/egress/client"
)

// Metrics has the Prometheus metrics of one destination.
type Metrics struct {
	SentBytes atomic.Uint64

	registerer prometheus.Registerer
	duration   prometheus.Histogram
	requests   *prometheus.CounterVec
	retries    prometheus.Counter
	probes     prometheus.Counter
	bytes      prometheus.CounterFunc
	samples    *prometheus.CounterVec
	exemplars  prometheus.Counter
	inFlight   prometheus.Gauge
	shards     prometheus.Gauge
	series     prometheus.Gauge
}

// NewMetrics registers the metrics of a destination.
func NewMetrics(reg prometheus.Registerer, destination string) *Metrics {
	counter := func(name, help string) prometheus.CounterOpts {
		return prometheus.CounterOpts{Name: "highlander_egress_" + name, Help: help}
	}
	gauge := func(name, help string) prometheus.GaugeOpts {
		return prometheus.GaugeOpts{Name: "highlander_egress_" + name, Help: help}
	}
	m := &Metrics{
		registerer: prometheus.WrapRegistererWith(prometheus.Labels{"destination": destination}, reg),
		duration: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "highlander_egress_send_duration_seconds",
			Help:    "Duration of each attempt to send a request, with or without a response.",
			Buckets: prometheus.ExponentialBuckets(0.001, 2.5, 13),
		}),
		requests: prometheus.NewCounterVec(counter("requests_total", "Attempts to send a request, by their outcome."), []string{"outcome"}),
		retries:  prometheus.NewCounter(counter("retries_total", "Failed attempts that are retried after a backoff.")),
		probes: prometheus.NewCounter(counter("probes_total",
			"Test requests with samples that are part of delivery, including the search for refused series.")),
		samples: prometheus.NewCounterVec(counter("sent_samples_total",
			"Samples in delivered requests, by the Content-Encoding of the request."), []string{"encoding"}),
		exemplars: prometheus.NewCounter(counter("exemplars_dropped_total",
			"Exemplars that were left out because the destination does not accept requests with them.")),
		inFlight: prometheus.NewGauge(gauge("requests_in_flight", "Requests that are waiting for a response.")),
		shards:   prometheus.NewGauge(gauge("shards", "Recent peak of concurrent requests; more than 1 while the destination is behind.")),
		series: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "highlander_destination_refused_series", Help: "Series that the destination refuses, as far as the leader knows.",
			ConstLabels: prometheus.Labels{"reason": string(client.Other)},
		}),
	}
	m.bytes = prometheus.NewCounterFunc(counter("sent_bytes_total", "Bytes of delivered request bodies, compressed."),
		func() float64 { return float64(m.SentBytes.Load()) })
	for o := range client.Cancelled + 1 {
		m.requests.WithLabelValues(o.String())
	}
	m.samples.WithLabelValues("snappy")
	m.registerer.MustRegister(m.collectors()...)
	return m
}

func (m *Metrics) collectors() []prometheus.Collector {
	return []prometheus.Collector{
		m.duration, m.requests, m.retries, m.probes, m.bytes, m.samples, m.exemplars, m.inFlight, m.shards, m.series,
	}
}

// Unregister removes the metrics of a destination that is gone.
func (m *Metrics) Unregister() {
	for _, c := range m.collectors() {
		m.registerer.Unregister(c)
	}
}

// Set sets the most requests that were in flight, and the number of refused series.
func (m *Metrics) Set(shards, series int) {
	m.shards.Set(float64(shards))
	m.series.Set(float64(series))
}

// observeAnswer updates the metrics for one attempt. isProbe is true for a probe, and for a request that is part of a
// search for refused series.
func (m *Metrics) observeAnswer(a client.Answer, samples uint64, isProbe bool) {
	m.duration.Observe(a.Took.Seconds())
	m.requests.WithLabelValues(a.Outcome.String()).Inc()
	if isProbe {
		m.probes.Inc()
	}
	if a.Outcome == client.Delivered {
		m.SentBytes.Add(uint64(a.Bytes))
		m.samples.WithLabelValues(a.Encoding).Add(float64(samples))
	}
}
