package standby

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// registerMetrics registers the metrics of this node's standby buffer. It returns the counter of rejected requests.
func registerMetrics(reg prometheus.Registerer, b *Buffer) prometheus.Counter {
	f := promauto.With(reg)
	gauge := func(name, help string, value func() float64) {
		f.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 {
			b.mu.Lock()
			defer b.mu.Unlock()
			return value()
		})
	}
	gauge("highlander_standby_buffer_requests", "Requests of standbys in this node's buffer: on the leader all of them, on other nodes copies.",
		func() float64 { return float64(len(b.index.byID)) })
	gauge("highlander_standby_buffer_bytes", "Space that this node's standby buffer takes, in memory and on disk.",
		func() float64 { return float64(b.index.used) })
	gauge("highlander_standby_buffer_single_copy_requests",
		"Requests in the standby buffer that only the leader has, although there are other voters. Always 0 on followers.",
		func() (n float64) {
			if b.lead == nil || b.lead.voters == 0 {
				return 0
			}
			for it := range b.index.allRequests() {
				if it.copies == 0 {
					n++
				}
			}
			return n
		})
	return f.NewCounter(prometheus.CounterOpts{
		Name: "highlander_standby_buffer_full_total",
		Help: "Requests of standbys that were rejected because the buffer or the disk had no room.",
	})
}
