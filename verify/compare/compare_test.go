package compare_test

import (
	"slices"
	"testing"

	"github.com/prometheus/prometheus/model/labels"
	"pgregory.net/rapid"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify/compare"
)

// In each situation b scrapes 6 s after a. Three targets have three series each, so a scrape of all has nine samples.
var situations = []struct {
	name    string
	prepare func(w *world)
	want    string
}{
	{"a healthy pair", func(w *world) { w.store(a, 0, end) }, ""},
	{"the second server is current", func(w *world) { w.store(b, 0, end) }, ""},
	{"a switchover", func(w *world) { w.store(a, 0, 601); w.store(b, 601, end) }, ""},
	{"a switchover that stretches an interval", func(w *world) { w.store(a, 0, 601); w.store(b, 607, end) }, ""},
	{"a gap is filled by the server that was current", func(w *world) {
		w.store(b, 0, 600)
		w.store(b, 900, end)
	}, "fills of b 180, missing 180"},
	{"one lost sample", func(w *world) {
		w.store(a, 0, end)
		w.stored.remove(600, 601, "work", `"x"`)
	}, "fills of a 1, missing 1"},
	{"the current server has a hole in the gap", func(w *world) {
		w.servers[a].remove(700, 760)
		w.store(a, 0, 600)
		w.store(a, 900, end)
	}, "fills of a 144, fills of b 36, missing 180"},
	{"a scrape that only the standby had", func(w *world) {
		w.servers[a].remove(600, 601)
		w.store(a, 0, end)
	}, "fills of b 9, missing 9"},
	{"a scrape that was filled", func(w *world) {
		w.servers[a].remove(600, 601)
		w.store(a, 0, end)
		w.store(b, 606, 607)
	}, ""},
	{"the rest of a stored scrape comes from its server", func(w *world) {
		w.servers[a].remove(600, 601)
		w.store(a, 0, end)
		w.store(b, 606, 607, `"up"`)
	}, "fills of b 6, missing 6"},
	{"the current server fails to reach a target", func(w *world) {
		w.servers[a].remove(600, 660, `"x"`)
		w.fail(a, "instance=x", 600, 660)
		w.store(a, 0, end)
	}, "fills of b 8, missing 8"},
	{"a failure that fills have replaced", func(w *world) {
		w.servers[a].remove(600, 660, `"x"`)
		w.store(a, 0, end)
		w.store(b, 600, 660, `"x"`)
		w.fail(a, "instance=x", 600, 660)
	}, ""},
	{"the reports of a failure that fills have replaced", func(w *world) {
		w.servers[a].remove(600, 660, `"x"`)
		w.expose(a, "scrape_duration_seconds", "instance=x", 0, end)
		w.store(a, 0, end)
		w.stored.remove(615, 646, "scrape_duration")
		w.store(b, 600, 660, `"x"`)
		w.expose(b, "scrape_duration_seconds", "instance=x", 0, end)
		w.fail(a, "instance=x", 600, 660)
	}, "failed_scrape 3"},
	{"an outage that both saw is refilled", func(w *world) {
		for server := range 2 {
			w.servers[server].remove(600, 660, `"x"`)
		}
		w.store(a, 0, end)
		w.fail(a, "instance=x", 600, 660)
		w.fail(b, "instance=x", 600, 660)
	}, "fills of a 4, missing 4"},
	{"a backlog", func(w *world) {
		w.store(a, 0, 1200)
		w.view.Backlog = []compare.Period{{From: 1_350_000, To: end * 1000}}
	}, "fills of a 90, missing 90, waiting 90"},
	{"a hole just before a backlog is not in it", func(w *world) {
		w.store(a, 0, 1350)
		w.store(a, 1365, 1380)
		w.view.Backlog = []compare.Period{{From: 1_380_000 - compare.ShardsApart, To: end * 1000}}
	}, "fills of a 9, missing 9, waiting 72"},
	{"a target that only the standby has", func(w *world) {
		w.store(a, 0, end)
		w.scrape(b, "instance=extra", 0, end)
	}, "fills of b 240, missing 240"},
	{"a series ends in the gap", func(w *world) {
		w.expose(a, "short", "instance=x", 0, 700)
		w.servers[a].add(named("short", "instance=x"), 705, stale)
		w.store(a, 0, end)
		w.stored.remove(600, 900, "short")
	}, "fills of a 8, missing 7"},
	{"a scrape is filled with its NaN", func(w *world) {
		w.expose(a, "quantile", "instance=x", 0, end)
		w.servers[a].remove(615, 616, "quantile")
		w.servers[a].add(named("quantile", "instance=x"), 615, stale-1)
		w.store(a, 0, 600)
		w.store(a, 630, end)
	}, "fills of a 20, missing 19"},
	{"up is not sent", func(w *world) {
		for _, d := range w.servers {
			for name, s := range d {
				if hasParts(name, []string{`"up"`}) {
					s.Labels = labels.EmptyLabels()
				}
			}
		}
		w.store(a, 0, 600)
		w.store(a, 660, end)
	}, "fills of a 24, missing 24"},
	{"servers that share nothing lose nothing", func(w *world) {
		w.servers[b].remove(0, end)
		w.store(a, 0, end)
		w.scrape(b, "instance=own", 0, end)
		w.expose(b, "job:rule", "", 0, end)
		w.store(b, 0, 600)
		w.store(b, 660, end)
	}, "fills of b 16, missing 16"},

	{"a standby's alerts and rules", func(w *world) {
		w.store(a, 0, end)
		w.expose(b, "ALERTS", "instance=x", 600, 660)
		w.expose(b, "job:rule", "", 600, 660)
	}, "standby_rules 8"},
	{"the current server's alerts", func(w *world) {
		w.expose(a, "ALERTS", "instance=x", 0, end)
		w.expose(b, "ALERTS", "instance=x", 0, end)
		w.store(a, 0, end)
		w.stored.remove(600, 660, "ALERTS")
	}, "fills of a 4, missing 4"},
	{"a rule that the current server missed while it restarted", func(w *world) {
		w.expose(a, "job:rule", "", 0, end)
		w.expose(b, "job:rule", "", 0, end)
		w.servers[a].remove(600, 630)
		w.store(a, 0, end)
		w.store(b, 600, 630, "instance")
	}, "standby_rules 2"},
	{"a series that only the standby has, also in a fill", func(w *world) {
		w.servers[a].remove(600, 660)
		w.store(a, 0, end)
		w.store(b, 600, 660)
		w.expose(b, "newer", "instance=x", 0, end)
	}, "standby_series 4"},
	{"an old label", func(w *world) {
		w.scrape(a, "instance=r env=new", 0, end)
		w.store(a, 0, end)
		w.scrape(b, "instance=r env=old", 0, end)
	}, "renamed 240"},
	{"another spelling of a bucket", func(w *world) {
		for server, le := range []string{"1", "1.0"} {
			w.expose(server, "t_bucket", "instance=x le="+le, 0, end)
			w.expose(server, "t_bucket", "instance=x le=+Inf", 0, end)
		}
		w.servers[a].remove(600, 660)
		w.store(a, 0, end)
	}, "buckets 8, fills of b 36, missing 36"},
	{"a pod that the standby loses later", func(w *world) {
		w.scrape(a, "instance=pod", 0, 601)
		w.store(a, 0, end)
		w.scrape(b, "instance=pod", 0, 622)
		w.fail(b, "instance=pod", 622, 660)
	}, "failed_scrape 2, target_edge 3"},
	{"each server scrapes itself", func(w *world) {
		own := w.servers[b][named("work_total", "instance=x").String()]
		for i := range own.Samples {
			own.Samples[i].V += 5000
		}
		w.servers[a].remove(600, 660)
		w.store(a, 0, end)
	}, "fills of b 24, missing 24, other_values 12"},
	{"a switchover between servers that scrape themselves", func(w *world) {
		own := w.servers[a][named("work_total", "instance=x").String()]
		for i := range own.Samples {
			own.Samples[i].V += 5000
		}
		w.store(a, 0, 601)
		w.store(b, 601, end)
	}, "other_values 1"},

	{"a series that the rules dropped then", func(w *world) {
		w.store(a, 0, 600)
		w.store(a, 660, end)
		w.expose(a, "allowed_since", "instance=x", 0, end)
		w.judge(named("allowed_since", "instance=x"), compare.Absent)
	}, "absent 80, fills of a 36, missing 36"},
	{"a rule result that the rules dropped then, evaluated between the scrapes", func(w *world) {
		w.store(a, 0, end)
		w.each(a, 0, end, func(t float64) { w.servers[a].add(named("job:rule", ""), t+8, 1) })
		w.judge(named("job:rule", ""), compare.Absent)
	}, "absent 80"},
	{"a series that was never stored, if the rules are said to be unchanged", func(w *world) {
		w.store(a, 0, end)
		w.expose(a, "refused", "instance=x", 0, end)
	}, "fills of a 80, missing 80"},
	{"the storage has a target under older labels", func(w *world) {
		w.scrape(a, "instance=r env=old", 0, end)
		w.store(a, 0, end)
		w.stored.remove(600, 660, "old")
		w.servers[a].remove(0, end, "old")
		w.scrape(a, "instance=r env=new", 0, end)
		for _, name := range []string{"up", "work_total", "temperature"} {
			today, old := named(name, "instance=r env=new"), w.stored[named(name, "instance=r env=old").String()]
			w.view.Substitutes = append(w.view.Substitutes, compare.Series{Labels: today, Samples: old.Samples})
			w.judge(today, compare.MissingUnderOtherLabels)
		}
	}, "missing_under_other_labels 12, other_labels 228"},
	{"the only job is renamed on the standby", func(w *world) {
		w.store(a, 0, end)
		w.servers[b].remove(0, end)
		w.scrape(b, "instance=x job=new", 0, end)
	}, "renamed 240"},
	{"a restarts, and then b", func(w *world) {
		w.servers[a].remove(600, 630)
		w.servers[b].remove(630, 700)
		w.store(a, 0, end)
	}, "fills of b 18, missing 18"},
	{"a standby's alert, after the current server has lost its disk", func(w *world) {
		w.store(a, 0, end)
		w.servers[a].remove(0, 1200)
		w.expose(b, "ALERTS", "instance=x", 600, 660)
	}, "standby_rules 4"},

	{"both servers are stored", func(w *world) { w.store(a, 0, end); w.store(b, 600, 660) }, "twice 36"},
	{"a sample is repeated", func(w *world) { w.store(a, 0, end); w.store(a, 600, 601) }, "repeated 9"},
	{"a false reset", func(w *world) {
		w.store(a, 0, end)
		w.stored[named("work_total", "instance=x").String()].Samples[40].V = 3
	}, "false_reset 1"},
	{"a true reset in a gap", func(w *world) {
		for _, d := range w.servers {
			own := d[named("work_total", "instance=x").String()]
			for i := 42; i < len(own.Samples); i++ {
				own.Samples[i].V -= 625
			}
		}
		w.store(a, 0, 600)
		w.store(a, 660, end)
	}, "fills of a 36, missing 36"},
}

func TestSituations(t *testing.T) {
	for _, s := range situations {
		t.Run(s.name, func(t *testing.T) {
			w := newWorld(6)
			s.prepare(w)
			result := w.compare()
			expect.Equal(t, "the result", summary(result), s.want)
			w.refill(result)
			expect.Equal(t, "the fills of a second comparison", len(w.compare().Fills), 0)
		})
	}
}

// The servers scrape about half an interval apart, so a scrape of b fits on either side of one of a.
func TestRefillTakesNoScrapeOnBothSidesOfAnother(t *testing.T) {
	for name, c := range map[string]struct {
		phase       float64
		outage, gap [2]float64
	}{
		"one scrape of a is stored after its outage": {6.8, [2]float64{403, 496}, [2]float64{511, 526}},
		"a comes back within the gap":                {8.1, [2]float64{416, 489}, [2]float64{400, 517}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(c.phase)
			w.servers[a].remove(c.outage[0], c.outage[1])
			w.store(a, 0, end)
			w.stored.remove(c.gap[0], c.gap[1])
			w.refill(w.compare())
			expect.Equal(t, "the findings after a refill", summary(w.compare()), "")
		})
	}
}

// Whatever the servers and the storage lack, a refill leaves no hole that a server could fill, stores nothing twice, and
// takes each scrape from one server.
func TestRefillCompletesAnyStorage(t *testing.T) {
	expect.SeedRapid(t)
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(float64(rapid.IntRange(0, 149).Draw(t, "phase")) / 10)
		period := func(name string) (from, to float64) {
			from = float64(rapid.IntRange(400, 1200).Draw(t, name))
			return from, from + float64(rapid.IntRange(1, 200).Draw(t, name+" length"))
		}
		w.servers[a].remove(period("outage of a"))
		w.store(a, 0, end)
		w.stored.remove(period("gap"))
		w.refill(w.compare())

		if left := summary(w.compare()); left != "" {
			t.Fatalf("after a refill: %s", left)
		}
		up := w.stored[named("up", "instance=x").String()].Samples
		work := w.stored[named("work_total", "instance=x").String()].Samples
		if !slices.EqualFunc(up, work, func(u, w compare.Sample) bool { return u.T == w.T }) {
			t.Fatalf("the scrapes are mixed:\n%v\n%v", up, work)
		}
		for i := 1; i < len(up); i++ {
			if step := up[i].T - up[i-1].T; step < 6750 || step > 1750*interval {
				t.Fatalf("%d ms between the scrapes at %d and %d", step, up[i-1].T, up[i].T)
			}
		}
	})
}

// The exporter shows each sample for two scrapes. Server a misses both in a restart, and b has them.
func TestOldTimestampThatOnlyTheStandbyHasIsMissing(t *testing.T) {
	w := newWorld(6)
	cloud := named("aws_requests", "instance=x")
	for server := range 2 {
		for at := 2.0; at < end; at += 2 * interval {
			w.servers[server].add(cloud, at, 1)
		}
		w.servers[server][cloud.String()].Delay = compare.Delay{Min: 120_000, Max: 150_000}
	}
	w.servers[a].remove(600, 603, "aws_requests")
	w.store(a, 0, end)
	w.view.Now = 2 * end * 1000
	expect.Equal(t, "the result", summary(w.compare()), "fills of b 1, missing 1")
}
