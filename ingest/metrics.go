package ingest

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/highlander-io/highlander/ingest/decode"
)

// metrics are the metrics of this node alone. Package server exports the replicated counters.
type metrics struct {
	durations                 [len(table)]prometheus.Observer // time until the answer, for each outcome
	forwarded                 prometheus.Counter
	standbysDecoded           prometheus.Counter
	exemplarsRejected         prometheus.Counter
	fillBuilds, missedScrapes prometheus.Counter
	fillDecodes               prometheus.Counter
	abandonedHolds            prometheus.Counter
	groups                    prometheus.Gauge
	cutoffs, switchovers      prometheus.Histogram
}

func newMetrics(reg prometheus.Registerer, b *decode.Budget, fillBytes, dictionaryBytes func() float64) *metrics {
	f := promauto.With(reg)
	m := &metrics{
		forwarded: f.NewCounter(prometheus.CounterOpts{
			Name: "highlander_ingest_forwarded_requests_total",
			Help: "Write requests that this node forwarded to the leader.",
		}),
		standbysDecoded: f.NewCounter(prometheus.CounterOpts{
			Name: "highlander_ingest_standby_requests_decoded_total",
			Help: "Standby requests that were decoded to read their newest timestamp or count their samples.",
		}),
		exemplarsRejected: f.NewCounter(prometheus.CounterOpts{
			Name: "highlander_ingest_exemplars_rejected_total",
			Help: "Exemplars that were rejected: their labels have more than 128 characters or bad references, or their series was rejected.",
		}),
		groups: f.NewGauge(prometheus.GaugeOpts{
			Name: "highlander_ingest_groups",
			Help: "Groups that the leader has seen recently.",
		}),
	}
	m.fillBuilds = f.NewCounter(prometheus.CounterOpts{
		Name: "highlander_fill_table_builds_total",
		Help: "Passes over the log that built tables of series for fills: for a new leader or standby, or after a failed write.",
	})
	m.fillDecodes = f.NewCounter(prometheus.CounterOpts{
		Name: "highlander_fill_requests_decoded_total",
		Help: "Times that a whole request was decoded to take fills out of it.",
	})
	m.abandonedHolds = f.NewCounter(prometheus.CounterOpts{
		Name: "highlander_fill_postponed_abandoned_total",
		Help: "Times that the log released a group's postponed samples although they could not be stored. They may be lost.",
	})
	m.missedScrapes = f.NewCounter(prometheus.CounterOpts{
		Name: "highlander_fill_missed_scrapes_total",
		Help: "Scrapes of targets that are missing in groups with a standby, because no source had them in time.",
	})
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "highlander_fill_table_bytes",
		Help: "Memory used by the series tables for fills. A follower keeps them only for large pairs.",
	}, fillBytes)
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "highlander_ingest_dictionary_bytes",
		Help: "Memory that the leader uses for the labels of sites that send with compression: compact.",
	}, dictionaryBytes)
	m.cutoffs = f.NewHistogram(prometheus.HistogramOpts{
		Name:    "highlander_ingest_cutoffs_build_duration_seconds",
		Help:    "Time to find the newest sample of each series in the log at a switchover.",
		Buckets: []float64{.001, .01, .1, .5, 1, 2.5, 5, 10, 30},
	})
	m.switchovers = f.NewHistogram(prometheus.HistogramOpts{
		Name:    "highlander_ingest_switchover_duration_seconds",
		Help:    "Time from a switchover until the new current source's live requests can be written.",
		Buckets: []float64{.001, .01, .1, .5, 1, 2.5, 5, 10, 30, 60},
	})
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "highlander_ingest_in_flight_bytes",
		Help: "Memory held by write requests in flight, as received and as decoded.",
	}, func() float64 { return float64(b.Used()) })
	durations := f.NewHistogramVec(prometheus.HistogramOpts{
		Name:    "highlander_ingest_request_duration_seconds",
		Help:    "Time from the first byte of a write request to its response, by status.",
		Buckets: []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10},
	}, []string{"code"})
	for o := range table {
		m.durations[o] = durations.WithLabelValues(strconv.Itoa(table[o].status))
	}
	return m
}
