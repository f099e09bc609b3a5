package compare_test

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"github.com/highlander-io/highlander/verify/compare"
)

// The worlds of these tests last 30 minutes, of which the middle 20 are judged. Times are in seconds.
const (
	interval = 15
	end      = 1800
	a, b     = 0, 1
)

var (
	judged = compare.Period{From: 300_000, To: 1_500_000}
	stale  = math.Float64frombits(value.StaleNaN)
)

// database has samples by the text of their series.
type database map[string]*compare.Series

func (d database) add(set labels.Labels, t, v float64) {
	if d[set.String()] == nil {
		d[set.String()] = &compare.Series{Own: set, Sent: set, Labels: set}
	}
	s, sample := d[set.String()], compare.Sample{T: int64(math.Round(t * 1000)), V: v}
	if math.IsNaN(v) {
		s.NaNs = append(s.NaNs, sample)
		return
	}
	s.Samples = append(s.Samples, sample)
	compare.SortByTime(s.Samples)
}

func (d database) list(isWanted func(labels.Labels) bool) (list []compare.Series) {
	for _, name := range slices.Sorted(maps.Keys(d)) {
		if isWanted(d[name].Own) {
			list = append(list, *d[name])
		}
	}
	return list
}

// world has two servers and a storage.
type world struct {
	servers [2]database
	stored  database
	phases  [2]float64
	view    compare.View
}

// newWorld returns a world in which both servers scrape three healthy targets, and the storage is empty.
func newWorld(phaseOfB float64) *world {
	w := &world{servers: [2]database{{}, {}}, stored: database{}, phases: [2]float64{0, phaseOfB}}
	for server := range 2 {
		for _, instance := range []string{"x", "y", "z"} {
			w.scrape(server, "instance="+instance, 0, end)
		}
	}
	return w
}

// named reads a metric's name and labels such as "instance=x pod=1".
func named(name, pairs string) labels.Labels {
	set := map[string]string{"__name__": name, "job": "j"}
	for pair := range strings.FieldsSeq(pairs) {
		label, value, _ := strings.Cut(pair, "=")
		set[label] = value
	}
	return labels.FromMap(set)
}

// each calls do with the times of a server's scrapes in a period.
func (w *world) each(server int, from, to float64, do func(t float64)) {
	for t := w.phases[server]; t < to; t += interval {
		if t >= from {
			do(t)
		}
	}
}

func (w *world) scrape(server int, target string, from, to float64) {
	w.each(server, from, to, func(t float64) {
		w.servers[server].add(named("up", target), t, 1)
		w.servers[server].add(named("work_total", target), t, t)
		w.servers[server].add(named("temperature", target), t, 20-math.Mod(t, 7))
	})
}

func (w *world) fail(server int, target string, from, to float64) {
	w.each(server, from, to, func(t float64) { w.servers[server].add(named("up", target), t, 0) })
}

// expose gives a server one more series, which counts the seconds.
func (w *world) expose(server int, name, pairs string, from, to float64) {
	w.each(server, from, to, func(t float64) { w.servers[server].add(named(name, pairs), t, t) })
}

func isIn(s compare.Sample, from, to float64) bool {
	return float64(s.T) >= from*1000 && float64(s.T) < to*1000
}

// store copies a period of a server to the storage: the series whose text has all parts.
func (w *world) store(server int, from, to float64, parts ...string) {
	for name, series := range w.servers[server] {
		for _, s := range series.Samples {
			if isIn(s, from, to) && hasParts(name, parts) && !series.Labels.IsEmpty() {
				w.stored.add(series.Labels, float64(s.T)/1000, s.V)
			}
		}
	}
}

func hasParts(text string, parts []string) bool {
	return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, part) })
}

func (d database) remove(from, to float64, parts ...string) {
	for name, series := range d {
		if hasParts(name, parts) {
			series.Samples = slices.DeleteFunc(series.Samples, func(s compare.Sample) bool { return isIn(s, from, to) })
		}
		if len(series.Samples) == 0 {
			delete(d, name)
		}
	}
}

func (w *world) compare() compare.Result {
	isUp := func(set labels.Labels) bool { return set.Get("__name__") == "up" }
	all := func(labels.Labels) bool { return true }
	seen := compare.Period{From: 0, To: end * 1000}
	site := compare.NewSite(compare.Ups{
		Period: seen, Servers: [][]compare.Series{w.servers[a].list(isUp), w.servers[b].list(isUp)},
		Others: [][]compare.Series{w.servers[a].list(all), w.servers[b].list(all)}, Stored: w.stored.list(all),
	})
	view := w.view
	view.Period, view.Seen = judged, seen
	view.Servers = [][]compare.Series{w.servers[a].list(all), w.servers[b].list(all)}
	view.Stored = w.stored.list(all)
	return site.Compare(view)
}

func (w *world) refill(result compare.Result) {
	for _, fill := range result.Fills {
		for _, s := range fill.Samples {
			w.stored.add(fill.Series.Labels, float64(s.T)/1000, s.V)
		}
	}
}

// summary counts the samples of each kind, and the fills of each server: "fills of a 6, missing 6".
func summary(result compare.Result) string {
	counts := map[string]int{}
	for _, f := range result.Findings {
		counts[string(f.Kind)] += f.Count
	}
	for _, fill := range result.Fills {
		counts["fills of "+string(rune('a'+fill.Server))] += len(fill.Samples)
	}
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		parts = append(parts, fmt.Sprint(name, " ", counts[name]))
	}
	return strings.Join(parts, ", ")
}

// judge says what the absences of a series are.
func (w *world) judge(set labels.Labels, kind compare.Kind) {
	if w.view.Verdicts == nil {
		w.view.Verdicts = map[uint64][]compare.Verdict{}
	}
	w.view.Verdicts[set.Hash()] = []compare.Verdict{{Period: compare.Period{To: end * 1000}, Kind: kind}}
}
