package sim

import (
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/prompeer/store"
)

// address names a series at a place. The key lacks addedLabel, so it is the one that the source has sent.
type address struct {
	place
	key string
}

func (a address) String() string { return fmt.Sprint(a.key, " at ", a.place) }

// arrival is a sample in a request that a storage has read.
type arrival struct {
	point
	at       time.Duration
	accepted bool // the response was a 2xx
	isAlone  bool // its request has no other sample, as a probe
}

// ledger records what each account of a storage was sent, whether or not it has stored that.
type ledger struct {
	isMain bool

	mu       sync.Mutex
	keys     map[uint64]string // by the hash of the labels
	arrivals map[address][]arrival
	// questions has the moments of the first request, of the first with histograms, and of those in which the
	// storage has found no series. At these, highlander may find that the storage needs another protocol or form. It then
	// sends again what its cursor has not passed.
	questions     []time.Duration
	hasHistograms bool
}

func newLedger(isMain bool) *ledger {
	return &ledger{isMain: isMain, keys: map[uint64]string{}, arrivals: map[address][]arrival{}}
}

// addressOf returns the address of a series. The caller holds mu, unless the run is over.
func (l *ledger) addressOf(account store.Account, set labels.Labels) address {
	hash := set.Hash()
	if l.keys[hash] == "" {
		l.keys[hash] = labels.NewBuilder(set).Del(addedLabel).Labels().String()
	}
	return address{place{account, l.isMain, set.Get(addedLabel)}, l.keys[hash]}
}

func (l *ledger) recordQuestion() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.questions = append(l.questions, time.Since(epoch))
}

func (l *ledger) record(r *store.Request, status int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	one := arrival{at: time.Since(epoch), accepted: status == http.StatusNoContent, isAlone: hasOneSample(r)}
	if isFirst := !l.hasHistograms && hasHistogram(r); isFirst || len(l.arrivals) == 0 {
		l.hasHistograms = isFirst
		l.questions = append(l.questions, one.at)
	}
	var b labels.ScratchBuilder
	for i := range r.Timeseries {
		series := &r.Timeseries[i]
		set := series.ToLabels(&b, nil)
		if set.Get(model.MetricNameLabel) == "highlander_doctor" || set.Has(store.RangeLabel) { // no source has these
			continue
		}
		a := l.addressOf(r.Account, set)
		list := l.arrivals[a]
		for _, m := range series.Samples {
			one.point = point{m.Timestamp, m.Value}
			list = append(list, one)
		}
		for _, m := range series.Histograms {
			one.point = point{m.Timestamp, m.Sum}
			list = append(list, one)
		}
		l.arrivals[a] = list
	}
}

// hasHistogram reports whether a request has a native histogram, or a series into which one may have been converted.
func hasHistogram(r *store.Request) bool {
	return slices.ContainsFunc(r.Timeseries, func(s prompb.TimeSeries) bool {
		return len(s.Histograms) > 0 || slices.ContainsFunc(s.Labels, func(l prompb.Label) bool { return formOf(l.Value) != 0 })
	})
}

// hasOneSample reports whether a request has only one sample, which its source may have sent several times.
func hasOneSample(r *store.Request) bool {
	if floats, histograms := r.Samples(); histograms > 0 || len(r.Timeseries) != 1 {
		return floats+histograms == 1
	}
	list := r.Timeseries[0].Samples
	return len(list) > 0 && list[0].Timestamp == list[len(list)-1].Timestamp
}

// accounts is what the storages were sent, and what they have in the end.
type accounts struct {
	arrivals map[address][]arrival
	stored   map[address][]point
	buckets  map[address]map[int64]buckets // of the histogram, by its native key and the time
}

func (o *outcome) readAccounts() accounts {
	all := accounts{map[address][]arrival{}, map[address][]point{}, map[address]map[int64]buckets{}}
	for _, r := range o.remotes() {
		for a, list := range r.ledger.arrivals {
			all.arrivals[a] = list
		}
		for _, s := range r.Read() {
			a := r.ledger.addressOf(s.Account, s.Labels)
			all.stored[a] = pointsOf(s)
			if name := s.Labels.Get(model.MetricNameLabel); name == histogramName || name == histogramName+"_bucket" {
				set := labels.NewBuilder(s.Labels).Set(model.MetricNameLabel, histogramName).Del(model.BucketLabel, store.RangeLabel)
				all.addBuckets(r.ledger.addressOf(s.Account, set.Labels()), s)
			}
		}
	}
	return all
}

// buckets is what a storage has of the histogram at one time, in any form.
type buckets struct {
	custom  *histogram.FloatHistogram
	classic map[string]float64 // by `le`
	ranges  map[string]float64 // by store.RangeLabel
}

func (all accounts) addBuckets(a address, s store.Series) {
	if all.buckets[a] == nil {
		all.buckets[a] = map[int64]buckets{}
	}
	for _, m := range s.Samples {
		b, isKnown := all.buckets[a][m.Time]
		if !isKnown {
			b = buckets{classic: map[string]float64{}, ranges: map[string]float64{}}
		}
		switch {
		case value.IsStaleNaN(m.Value):
		case m.Histogram != nil:
			b.custom = m.Histogram
		case s.Labels.Has(store.RangeLabel):
			b.ranges[s.Labels.Get(store.RangeLabel)] = m.Value
		default:
			b.classic[s.Labels.Get(model.BucketLabel)] = m.Value
		}
		all.buckets[a][m.Time] = b
	}
}
