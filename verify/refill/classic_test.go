package refill_test

import (
	"fmt"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify"
	"github.com/highlander-io/highlander/verify/replicas"
)

// newWorldWithCustomBuckets returns one with a histogram that is stored under the name that storedAs gives for each
// minute, or not at all if that is empty.
func newWorldWithCustomBuckets(t *testing.T, isSent bool, storedAs func(minutes int64) string) *world {
	w := newPlainWorld(t)
	w.today.sendsNative = isSent
	w.today.message = config.MessageV2
	w.addTarget("app", "app:80", w.whole, constant(nhcbMetric))
	delivered := &database{}
	w.play(delivered)
	for _, series := range delivered.series {
		for _, s := range series.Samples {
			b := labels.NewBuilder(series.Labels)
			if b.Get("__name__") == nhcbMetric {
				b.Set("__name__", storedAs((s.T-w.whole.From)/minute))
			}
			if b.Get("__name__") != "" {
				w.storage.add(b.Labels(), s)
			}
		}
	}
	w.nameServers(w.site)
	return w
}

func TestCustomBucketsCountAsStoredInEitherForm(t *testing.T) {
	for _, nativeUntil := range []int64{0, 30, 60} {
		w := newWorldWithCustomBuckets(t, true, func(minutes int64) string {
			if minutes < nativeUntil {
				return nhcbMetric
			}
			return nhcbMetric + "_count"
		})
		w.options.AreRulesUnchanged = true
		for _, w.options.SliceWeight = range []int{0, 400} { // every series is checked, or one of each metric
			report := w.refill().Before
			expect.Equal(t, fmt.Sprint("the result if it is native until minute ", nativeUntil), report.Result, verify.Complete)
			expect.Equal(t, "whether histograms were skipped", report.SkipsHistograms(), false)
		}
		expect.Equal(t, "the sent samples", len(w.sent), 0)
	}
}

// The destination gets the classic series even without send_native_histograms.
func TestHoleInAConvertedHistogramIsRefilledOnce(t *testing.T) {
	for _, to := range []replicas.Destination{
		{SendNativeHistograms: new(true)},
		{SendNativeHistograms: new(false)},
		{SendNativeHistograms: new(false), ProtobufMessage: config.MessageV2, ConvertNHCBToClassic: true},
	} {
		w := newWorldWithCustomBuckets(t, true, func(minutes int64) string {
			if 20 <= minutes && minutes < 25 {
				return ""
			}
			return nhcbMetric + "_count"
		})
		w.options.Node = replicas.DefaultNode("lts")
		to.Name = "lts"
		w.options.Node.Destination = to
		expect.Equal(t, "the missing samples", w.refill().Before.CountMissing(), 20)
		expect.Equal(t, "the result of the next run", w.refill().Before.Result, verify.Complete)
		expect.Equal(t, "the sent samples", len(w.sent), 20)
	}
}

func TestRemoteWrite2AloneSendsNoHistograms(t *testing.T) {
	w := newWorldWithCustomBuckets(t, false, func(int64) string { return "" })
	expect.Equal(t, "the result", w.refill().Before.Result, verify.Complete)
}
