package wal

import (
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

type metrics struct {
	reads    *prometheus.CounterVec
	fsync    prometheus.Histogram
	entries  prometheus.Counter
	bytes    prometheus.Counter
	cached   prometheus.Counter
	disk     prometheus.Counter
	recycled prometheus.Counter
}

func newMetrics() *metrics {
	reads := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "highlander_wal_entries_read_total", Help: "Entries read, by where they came from.",
	}, []string{"from"})
	return &metrics{
		reads: reads,
		fsync: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "highlander_wal_fsync_duration_seconds", Help: "Duration of the fdatasync of each group commit.",
			Buckets: prometheus.ExponentialBuckets(0.0001, 2, 17),
		}),
		entries: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "highlander_wal_entries_appended_total", Help: "Entries made durable.",
		}),
		bytes: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "highlander_wal_appended_bytes_total", Help: "Bytes made durable, frame headers included.",
		}),
		recycled: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "highlander_wal_segments_recycled_total", Help: "Files of deleted segments that were kept for reuse.",
		}),
		cached: reads.WithLabelValues("cache"),
		disk:   reads.WithLabelValues("disk"),
	}
}

// register registers the metrics, unless reg is nil. Each scrape calls info.
func (m *metrics) register(reg prometheus.Registerer, info func() Info) {
	if reg == nil {
		return
	}
	gauge := func(name, help string, value func(Info) float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return value(info()) })
	}
	reg.MustRegister(m.fsync, m.entries, m.bytes, m.recycled, m.reads,
		gauge("highlander_wal_bytes", "Bytes of the log's segments in use, without preallocated space.",
			func(i Info) float64 { return float64(i.Bytes) }),
		gauge("highlander_wal_disk_bytes", "Bytes of disk space taken, preallocated and spare segments included.",
			func(i Info) float64 { return float64(i.DiskBytes) }),
		gauge("highlander_wal_segments", "Segments of the log, without spares.",
			func(i Info) float64 { return float64(i.Segments) }),
		gauge("highlander_wal_spare_segments", "Preallocated segments waiting to be used; if it stays 0, the disk is full.",
			func(i Info) float64 { return float64(i.Spares) }),
		gauge("highlander_wal_first_index", "Lowest index of the log, 0 if it is empty.",
			func(i Info) float64 { return float64(i.FirstIndex) }),
		gauge("highlander_wal_last_index", "Highest index of the log, 0 if it is empty.",
			func(i Info) float64 { return float64(i.LastIndex) }),
	)
}

const (
	// syncsRemembered is the number of syncs from which the median is taken, so that a single slow sync has no effect.
	syncsRemembered = 9
	// syncMemory is how long after the last sync the median is still reported.
	syncMemory = 5 * time.Minute
)

// syncTimes remembers how long the last syncs of group commits took.
type syncTimes struct {
	mu    sync.Mutex
	took  [syncsRemembered]time.Duration
	next  int
	ended time.Time // end of the last sync
}

// add records the duration of a sync that has just ended, replacing the oldest one.
func (s *syncTimes) add(took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.took[s.next], s.next, s.ended = took, (s.next+1)%syncsRemembered, time.Now()
}

// SyncTime returns the median duration of the last syncs of group commits, or 0 if the log has been idle for minutes.
func (w *WAL) SyncTime() time.Duration {
	w.syncs.mu.Lock()
	defer w.syncs.mu.Unlock()
	if time.Since(w.syncs.ended) > syncMemory {
		return 0
	}
	sorted := w.syncs.took
	slices.Sort(sorted[:])
	return sorted[syncsRemembered/2]
}
