package refill_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/common/model"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify"
	"github.com/highlander-io/highlander/verify/compare"
)

// newStatelessWorld returns a world whose servers drop the named metrics from droppedFrom on, because of their mode.
func newStatelessWorld(t *testing.T, mode, features string, droppedFrom int64, dropped ...string) *world {
	w := newPlainWorld(t)
	w.targets = nil
	w.addTarget("app", "app:80", w.whole,
		w.gauge("load"), w.counter("requests_total"), w.counter("errors_total"), w.gauge("queue_count"),
		w.counter("latency_bucket", "le", "+Inf"), w.counter("latency_count"), w.counter("latency_sum"),
		w.gauge("pause", "quantile", "0.5"), w.counter("pause_count"), w.gauge("declared_untyped"),
		w.gauge("undeclared"), w.gauge("labelled", "__type__", "gauge"))
	w.addTarget("gone", "gone:80", w.whole, w.gauge("of_gone_target"))
	w.today.mode = mode
	w.today.features = features
	w.today.types = map[string]model.MetricType{
		"load": "gauge", "requests": "counter", "errors_total": "counter", "queue_count": "gauge",
		"latency": "histogram", "pause": "summary", "declared_untyped": "unknown",
	}
	w.isLostToo = func(r record) bool { return r.T >= w.whole.From+droppedFrom && slices.Contains(dropped, r.metric()) }
	return w
}

var droppedByStateless = []string{"latency_bucket", "latency_count", "latency_sum", "declared_untyped", "undeclared"}

const bothFeatures = "metadata-wal-records,type-and-unit-labels"

func sentMetrics(w *world) string {
	names := map[string]bool{}
	for _, series := range w.sent {
		names[series.Labels.Get(model.MetricNameLabel)] = true
	}
	return strings.Join(slices.Sorted(maps.Keys(names)), " ")
}

func TestSeriesThatAStatelessModeDropsAreNotReported(t *testing.T) {
	for name, tt := range map[string]struct {
		mode, features string
		alsoDropped    []string
	}{
		"stateless":                {"stateless", bothFeatures, nil},
		"without start timestamps": {"stateless-st", bothFeatures, []string{"errors_total", "pause_count"}},
		"types only from metadata": {"stateless", "metadata-wal-records", []string{"labelled"}},
		"types only from labels": {"stateless", "type-and-unit-labels", []string{
			"up", "load", "requests_total", "errors_total", "queue_count", "pause", "pause_count", "of_gone_target",
		}},
		"a proxy hides the types": {"stateless", "", nil},
	} {
		for _, from := range []int64{0, 20 * minute} {
			t.Run(fmt.Sprintf("%s, from minute %d", name, from/minute), func(t *testing.T) {
				w := newStatelessWorld(t, tt.mode, tt.features, from, slices.Concat(droppedByStateless, tt.alsoDropped)...)
				report := w.start().refill().Before
				expect.Equal(t, "the result", report.Result, verify.Complete)
				expect.Equal(t, "the refilled metrics", sentMetrics(w), "")
			})
		}
	}
}

func TestStatelessModeDoesNotHideAnOutage(t *testing.T) {
	for _, mode := range []string{"stateless", "stateless-st"} {
		w := newStatelessWorld(t, mode, bothFeatures, 0, droppedByStateless...)
		w.lossIn = compare.Period{From: w.whole.From + 20*minute, To: w.whole.To}
		w.isLost = func(record) bool { return true }
		w.start().refill()
		expect.Equal(t, "the metrics refilled with "+mode, sentMetrics(w),
			"errors_total labelled load of_gone_target pause pause_count queue_count requests_total up")
	}
}

func TestMetricThatTheModeSendsIsStillReported(t *testing.T) {
	for _, lost := range [][2]string{
		{"stateless", "requests_total"}, {"stateless", "pause_count"}, {"stateless", "labelled"},
		{"stateless-st", "queue_count"}, {"stateless-st", "pause"},
	} {
		w := newStatelessWorld(t, lost[0], bothFeatures, 0, append([]string{lost[1]}, droppedByStateless...)...)
		findings := w.start().refill().Before.Groups[0].Findings
		if len(findings) != 1 || findings[0].Kind != compare.Absent {
			t.Errorf("%s lost with %s: findings: %+v", lost[1], lost[0], findings)
		}
	}
}
