package payload

import (
	"bytes"
	"cmp"
	"fmt"
	"testing"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/relabel"
	"github.com/prometheus/prometheus/prompb"
	"pgregory.net/rapid"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

func TestRememberedResultsAreThoseOfPrometheus(t *testing.T) {
	name := rapid.SampledFrom([]string{"__name__", "a", "b", "ab", "le"})
	value := rapid.SampledFrom([]string{"", "a", "b", "a;b", ";", "A", "\x01a", "é"})
	rule := rapid.Custom(func(t *rapid.T) *relabel.Config {
		c := relabel.DefaultRelabelConfig
		c.NameValidationScheme, c.Modulus = model.UTF8Validation, 3
		c.Action = rapid.SampledFrom([]relabel.Action{
			relabel.Replace, relabel.Replace, relabel.Keep, relabel.Drop, relabel.KeepEqual, relabel.DropEqual, relabel.HashMod,
			relabel.LabelMap, relabel.LabelDrop, relabel.LabelKeep, relabel.Lowercase, relabel.Uppercase,
		}).Draw(t, "action")
		for _, source := range rapid.SliceOfN(name, 0, 3).Draw(t, "sources") {
			c.SourceLabels = append(c.SourceLabels, model.LabelName(source))
		}
		if regex := rapid.SampledFrom([]string{"default", "a", "(a|b).*", "", ".+", "(.*);(.*)"}).Draw(t, "regex"); regex != "default" {
			c.Regex = relabel.MustNewRegexp(regex)
		}
		c.TargetLabel = rapid.OneOf(name, name, name, rapid.SampledFrom([]string{"", "new", "x$1"})).Draw(t, "target")
		c.Replacement = rapid.SampledFrom([]string{"$1", "", "a", "$2-$1", "${1}b"}).Draw(t, "replacement")
		if c.Validate(model.UTF8Validation) != nil {
			return &relabel.Config{Action: relabel.LabelDrop, Regex: c.Regex}
		}
		return &c
	})
	expect.SeedRapid(t)
	rapid.Check(t, func(t *rapid.T) {
		rules := rapid.SliceOfN(rule, 1, 5).Draw(t, "rules")
		remembering := newRelabeller(rules)
		for range 2 {
			var in, want prompb.WriteRequest
			for i, series := range rapid.SliceOfN(rapid.MapOf(name, value), 10, 10).Draw(t, "series") {
				series["__name__"] = cmp.Or(series["__name__"], "m")
				before, samples := labels.FromMap(series), []prompb.Sample{{Timestamp: int64(i + 1)}}
				in.Timeseries = append(in.Timeseries, prompb.TimeSeries{Labels: prompb.FromLabels(before, nil), Samples: samples})
				after := labels.NewBuilder(before)
				if relabel.ProcessBuilder(after, rules...) && !after.Labels().IsEmpty() {
					kept := prompb.TimeSeries{Labels: prompb.FromLabels(after.Labels(), nil), Samples: samples}
					want.Timeseries = append(want.Timeseries, kept)
				}
			}
			var body wire.Request
			expect.NoError(t, body.Scan(expect.Value(in.Marshal()), wire.V1, wire.Labels{}))
			got, dropped, err := remembering.relabel(nil, &body, body.LabelValues)
			expect.NoError(t, err)
			expect.Equal(t, "dropped samples", int(dropped), len(in.Timeseries)-len(want.Timeseries))
			if !bytes.Equal(got, expect.Value(want.Marshal())) {
				t.Fatalf("%v becomes %q, want %v", in.Timeseries, got, want.Timeseries)
			}
		}
	})
}

func TestLabelMapOntoOneNameAfterAnotherRule(t *testing.T) {
	rename, merge := relabel.DefaultRelabelConfig, relabel.DefaultRelabelConfig
	rename.TargetLabel, rename.Replacement, rename.NameValidationScheme = "__name__", "renamed", model.UTF8Validation
	merge.Action, merge.Replacement = relabel.LabelMap, "a"
	want := labels.NewBuilder(labels.FromStrings("__name__", "m", "a", "b"))
	relabel.ProcessBuilder(want, &rename, &merge)
	in := []wire.Label{{Name: "__name__", Value: "m"}, {Name: "a", Value: "b"}}
	got, _ := newRelabeller([]*relabel.Config{&rename, &merge}).applyRules(in)
	expect.Equal(t, "the label a", valueOf(got, "a"), want.Get("a"))
}

// BenchmarkLabelMap compares a labelmap rule with and without remembered results.
func BenchmarkLabelMap(b *testing.B) {
	rule := relabel.DefaultRelabelConfig
	rule.Action, rule.Regex, rule.Replacement = relabel.LabelMap, relabel.MustNewRegexp("(namespace|pod)"), "kubernetes_$1"
	var request prompb.WriteRequest
	for i := range 2000 {
		series := labels.FromStrings("__name__", fmt.Sprint("metric_", i%40), "cluster", "production", "job", "kubelet",
			"instance", "10.0.0.1:10250", "namespace", fmt.Sprint("team-", i%17), "pod", fmt.Sprint("pod-", i/40),
			[]string{"code", "le", "mode"}[i/10%3], fmt.Sprint(i))
		request.Timeseries = append(request.Timeseries,
			prompb.TimeSeries{Labels: prompb.FromLabels(series, nil), Samples: []prompb.Sample{{Timestamp: 1}}})
	}
	var body wire.Request
	expect.NoError(b, body.Scan(expect.Value(request.Marshal()), wire.V1, wire.Labels{}))
	r := newRelabeller([]*relabel.Config{&rule})
	run := func(name string, apply func([]wire.Label) ([]wire.Label, bool)) {
		b.Run(name, func(b *testing.B) {
			var raw []byte
			for b.Loop() {
				raw, _, _ = body.Relabel(raw, nil, apply)
			}
		})
	}
	run("remembered", r.applyRules)
	run("Prometheus", func(in []wire.Label) ([]wire.Label, bool) { return r.applyToAllLabels(in, &rule) })
}
