package refill_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/api/proof"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
	"github.com/highlander-io/highlander/verify/replicas"
)

func (w *world) deadServer() fetch.Endpoint {
	return w.serve(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
}

// newPairWorld has a gap of 40 scrapes, and an hour that ends hourAt after its start. Server 0 is current before the
// gap, and has a target of its own. Both have the job app, a recording rule, and an alert that the other does not.
func newPairWorld(t *testing.T, hourAt int64) *gapWorld {
	w := newGapWorldAt(t, rand.New(rand.NewPCG(1, 1)), fullHour-15*minute-hourAt)
	w.lossIn = compare.Period{From: w.whole.From + 15*minute, To: w.whole.From + 25*minute}
	w.first = 0
	w.targets = nil
	w.addTarget("app", "app:80", w.whole, w.counter("work_total"))
	w.targets[0].offsets = [2]int64{14000, 500} // so that server 1 also fills a hole just after the gap
	w.targets = append(w.targets, target{w.whole, [2]int64{2000, 9000}, func(server int, at int64) []record {
		one := compare.Sample{T: at, V: 1}
		return []record{
			{one, labels.FromStrings("__name__", "site:load"), server},
			{one, labels.FromStrings("__name__", "ALERTS", "job", fmt.Sprint("alert", server)), server},
		}
	}}, target{w.whole, [2]int64{4000, 11000}, func(server int, at int64) []record {
		if server == 1 {
			return nil
		}
		return []record{{compare.Sample{T: at, V: 1}, labels.FromStrings("__name__", "up", "job", "own0", "instance", "own"), server}}
	}})
	return w
}

// sentByJob counts the samples that were sent. The recording rule has no job.
func (w *gapWorld) sentByJob() string {
	counts := map[string]int{}
	for _, sent := range w.sent {
		if s := sent.Samples[0]; !isMarker(s) {
			counts[sent.Labels.Get("job")]++
		}
	}
	return fmt.Sprint(counts)
}

func TestGapIsCompletedWhenTheCurrentServerReturns(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(1000))
	for _, hourAt := range []int64{-3 * minute, 2 * minute, 7 * minute} {
		for _, isOmitted := range []bool{false, true} {
			t.Run(fmt.Sprint(hourAt/minute, "/omitted=", isOmitted), func(t *testing.T) {
				w := newPairWorld(t, hourAt)
				w.switches = []int64{w.lossIn.To + 3*minute}
				both := w.startWithGap(false).options.Servers
				w.options.Configured = []string{both[0].URL, both[1].URL}
				w.options.Servers = []fetch.Endpoint{w.deadServer(), both[1]}
				if isOmitted {
					w.options.Servers = both[1:]
				}
				for range 2 {
					expect.Equal(t, "whether the run is complete", w.refill().Result == verify.Complete, false)
					expect.Equal(t, "the survivor's samples", w.sentByJob(), "map[app:80]")
					expect.Equal(t, "the gap", w.cluster.gap().State, api.GapOpen)
				}
				w.options.Servers = both
				w.refill()
				expect.Equal(t, "all samples", w.sentByJob(), "map[:40 alert0:40 app:80 own0:40]")
				expect.Equal(t, "the gap at last", w.cluster.gap().State, api.GapClosed)
				w.refill()
				expect.Equal(t, "after another run", w.sentByJob(), "map[:40 alert0:40 app:80 own0:40]")
			})
		}
	}
}

// An earlier partial run must not change what the survivor supplies in the end. Its own alert is not stored on either
// side of the gap, and one rule result is too close to the gap's edge.
func TestGapGetsTheSurvivorsRulesOnceTheCurrentServerIsRemoved(t *testing.T) {
	for _, switchover := range []int64{0, 3 * minute} {
		for _, hasPartialRun := range []bool{false, true} {
			t.Run(fmt.Sprint(switchover/minute, "/partial=", hasPartialRun), func(t *testing.T) {
				w := newPairWorld(t, 7*minute)
				w.switches = []int64{w.lossIn.To + switchover}
				survivor := w.startWithGap(false).options.Servers[1]
				if hasPartialRun {
					w.options.Servers[0] = w.deadServer()
					w.refill()
					expect.Equal(t, "the samples while it may return", w.sentByJob(), "map[app:80]")
				}
				w.options.Servers = []fetch.Endpoint{survivor}
				for range 2 {
					w.refill()
					expect.Equal(t, "the samples without it", w.sentByJob(), "map[:39 app:80]")
				}
			})
		}
	}
}

// Its own scrapes show that the gap already has the alerts of the server that was current.
func TestCompleteGapGetsNoAlertsOfTheSurvivor(t *testing.T) {
	w := newPairWorld(t, 7*minute).startWithGap(false)
	w.refill()
	w.options.Servers = w.options.Servers[1:]
	w.refill()
	expect.Equal(t, "the samples", w.sentByJob(), "map[:40 alert0:40 app:80 own0:40]")
}

func TestSurvivorThatWasCurrentSuppliesItsAlerts(t *testing.T) {
	w := newPairWorld(t, 2*minute).startWithGap(false)
	w.options.Servers[1] = w.deadServer()
	outcome := w.refill()
	expect.Equal(t, "the samples", w.sentByJob(), "map[:40 alert0:40 app:80 own0:40]")
	expect.Equal(t, "the result", outcome.Result, verify.Failed)
	expect.Equal(t, "the gap", w.cluster.gap().State, api.GapOpen)

	run := proof.Run{}
	outcome.After.Record(&run)
	expect.Equal(t, "whether it proves nothing", run.IsNarrowed && run.Selection.LacksServers, true)
	expect.Equal(t, "whether it names the server", strings.Contains(run.Failure, "was unreachable"), true)
}

func TestUnattendedRunSendsForADeadServerOnlyIfAllowed(t *testing.T) {
	w := newPairWorld(t, 2*minute).startWithGap(false)
	w.options.Servers[1] = w.deadServer()
	waiting := w.attempt(true)
	expect.Equal(t, "whether it waits", waiting.Reason == api.RefillAwaitsServers && waiting.HasSurvivor, true)
	expect.Equal(t, "its samples", len(w.sent), 0)

	run := w.newRun()
	run.AllowsPartial = true
	partial, _ := run.Unattended(t.Context(), true)
	expect.Equal(t, "the partial run", partial, api.Attempt{Reason: api.RefillIncomplete})
	expect.Equal(t, "the samples", w.sentByJob(), "map[:40 alert0:40 app:80 own0:40]")
}

// Whatever else happens around a gap, two runs send nothing twice, and together restore the scraped series.
func TestHistoriesWithADeadServer(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(1000))
	for seed := *firstHistory; seed < *firstHistory+expect.Seeds(*gapHistories/2); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newGapWorld(t, seed)
			w.addKubernetes()
			w.addRestarts()
			w.upgradedAt = [2]int64{}
			both := slices.Clone(w.startWithGap(false).options.Servers)
			dead := w.IntN(2)
			w.tell("server %d is dead", dead)
			w.options.Servers[dead] = w.deadServer()
			w.refill()
			expect.Equal(t, "the gap", w.cluster.gap().State, api.GapOpen)
			isRule := func(s compare.Series) bool { return record{own: s.Labels}.isRule() && !isMarker(s.Samples[0]) }
			if dead == w.first && slices.ContainsFunc(w.sent, isRule) {
				w.fail("the standby's rules are sent")
			}
			w.options.Servers = both
			w.refill()
			w.checkSent()
			w.checkHistogramsWhole()
			expect.Equal(t, "the gap at last", w.cluster.gap().State, api.GapClosed)
		})
	}
}

func TestWhichRunsArePartial(t *testing.T) {
	w := newPlainWorld(t).start()
	a, b, dead := w.options.Servers[0], w.options.Servers[1], w.deadServer()
	respondsWith := func(status int) fetch.Endpoint {
		return w.serve(http.HandlerFunc(func(response http.ResponseWriter, _ *http.Request) { response.WriteHeader(status) }))
	}
	untrusted := httptest.NewTLSServer(http.NotFoundHandler())
	defer untrusted.Close()
	pair, two := known{shop: sending("0", "1")}, known{shop: sending("0", "1"), lab: sending("0", "1")}
	former := replicas.KnownGroup{Sending: []string{"0", "1"}, Silent: []string{"old"}}
	survivor, single := replicas.KnownGroup{Sending: []string{"1"}, HasForgottenReplica: true}, sending("1")
	stopped := replicas.KnownGroup{Silent: []string{"x"}}
	alias := w.serve(serveServer(w.servers[1], w.today, "1"))
	newcomer := w.serve(serveServer(w.servers[1], w.today, "2"))
	pairOf := []http.Handler{serveServer(w.servers[0], w.today, "0"), serveServer(w.servers[1], w.today, "1")}
	var requests atomic.Int64
	balanced := w.serve(http.HandlerFunc(func(response http.ResponseWriter, r *http.Request) {
		pairOf[requests.Add(1)%2].ServeHTTP(response, r)
	}))
	withoutReads := http.NewServeMux()
	withoutReads.Handle("/", pairOf[0])
	withoutReads.Handle("/api/v1/read", http.NotFoundHandler())
	unreadable := w.serve(withoutReads)
	unsending := w.serve(http.HandlerFunc(func(response http.ResponseWriter, _ *http.Request) {
		respond(response, map[string]string{"yaml": "global: {}"})
	}))
	type servers = []fetch.Endpoint
	for name, c := range map[string]struct {
		named      servers
		configured []string
		sizes      known
		names      []string
		group      *fsm.GroupID
		want       string
	}{
		"a dead server":               {named: servers{dead, b}, sizes: pair, want: "partial: 1 []"},
		"a dead server, without node": {named: servers{dead, b}, want: "partial: 1 []"},
		"no survivor":                 {named: servers{dead}, sizes: pair, want: "error"},
		"missing credentials":         {named: servers{respondsWith(http.StatusUnauthorized), b}, want: "partial: 1 []"},
		"a wrong path":                {named: servers{respondsWith(http.StatusNotFound), b}, want: "partial: 1 []"},
		"an unknown CA":               {named: servers{{URL: untrusted.URL}, b}, want: "partial: 1 []"},
		"a wrong scheme":              {named: servers{{URL: strings.Replace(a.URL, "http", "https", 1)}, b}, want: "partial: 1 []"},
		"a proxy that denies reads":   {named: servers{unreadable, b}, want: "partial: 1 []"},
		"no remote_write":             {named: servers{unsending, b}, want: "partial: 1 []"},
		"a load balancer":             {named: servers{balanced, b}, want: "error"},

		"only the survivor":        {named: servers{b}, configured: []string{"a", b.URL}, sizes: pair, want: "partial: 1 []"},
		"under another URL":        {named: servers{b}, configured: []string{"a", "b"}, sizes: pair, want: "partial: 2 []"},
		"nothing configured":       {named: servers{b}, sizes: pair, want: "whole"},
		"all under other URLs":     {named: servers{a, b}, configured: []string{"a", "b"}, sizes: known{shop: former}, want: "whole"},
		"one of two groups":        {named: servers{a, b}, configured: []string{"a", "b", "c", "d"}, sizes: two, want: "whole"},
		"a dead group":             {named: servers{a, b, dead}, sizes: two, want: "partial: 1 [{ lab}]"},
		"a gap of the other group": {named: servers{dead, a, b}, sizes: two, group: &shop, want: "whole"},

		"a forgotten source": {named: servers{dead, b}, sizes: known{shop: survivor}, group: &shop, want: "partial: 1 []"},
		"two single servers": {named: servers{dead, b}, sizes: known{shop: single, lab: stopped}, group: &shop, want: "whole"},

		"a forgotten source, and a sender":  {named: servers{dead, b}, sizes: known{shop: survivor, lab: single}, group: &shop, want: "partial: 1 []"},
		"a forgotten source, and a silence": {named: servers{dead, b}, sizes: known{shop: survivor, lab: stopped}, group: &shop, want: "partial: 1 []"},
		"a renamed single server": {named: servers{b}, configured: []string{"c", "d", b.URL},
			sizes: known{shop: survivor, lab: sending("0", "1")}, want: "whole"},
		"a forgotten source is omitted": {named: servers{b}, configured: []string{"a", b.URL}, sizes: known{shop: survivor}, want: "partial: 1 []"},
		"a replica that never sent":     {named: servers{dead, b}, sizes: known{shop: single, lab: single}, group: &shop, want: "partial: 1 []"},
		"two URLs of the survivor":      {named: servers{alias, b}, configured: []string{"a", "b"}, sizes: pair, want: "partial: 1 []"},
		"a spare URL":                   {named: servers{a, alias, b}, sizes: pair, want: "whole"},
		"another server in its place":   {named: servers{dead, b, newcomer}, sizes: pair, group: &shop, want: "partial: 1 []"},

		"--group, and a dead group":              {named: servers{dead, a, b}, sizes: two, names: []string{"shop"}, want: "whole"},
		"--group with a dead group":              {named: servers{dead, a, b}, sizes: two, names: []string{"shop", "lab"}, want: "partial: 1 [{ lab}]"},
		"--group with a typo":                    {named: servers{a, b}, sizes: two, names: []string{"shop", "lap"}, want: "error"},
		"--group with a typo, and a dead server": {named: servers{dead, a, b}, sizes: two, names: []string{"shop", "lap"}, want: "partial: 1 []"},
	} {
		o := w.options
		o.Servers = c.named
		o.Configured = c.configured
		o.Known = c.sizes
		o.GroupNames = c.names
		o.Group = c.group
		got := "error"
		if checker, err := verify.Open(t.Context(), o); err == nil {
			got = "whole"
			if unread := checker.Unread(); !unread.IsZero() {
				got = fmt.Sprint("partial: ", len(unread.Servers), " ", unread.Groups)
			}
		}
		expect.Equal(t, name, got, c.want)
	}
}
