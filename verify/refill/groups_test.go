package refill_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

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

var lab = fsm.GroupID{Name: "lab"}

type known = map[fsm.GroupID]replicas.KnownGroup

func sending(sources ...string) replicas.KnownGroup { return replicas.KnownGroup{Sending: sources} }

// addLab adds a second pair that scrapes during whole, and writes to storage. Its servers come first.
func (w *world) addLab(whole compare.Period, storage *database) {
	other := newSite(rand.New(rand.NewPCG(2, 0)), "cluster", lab.Name, whole)
	other.play(storage)
	own := w.options.Servers
	w.options.Servers = nil
	w.nameServers(other)
	w.options.Servers = append(w.options.Servers, own...)
}

func TestGroupWithNothingToCompareDoesNotStopTheOthers(t *testing.T) {
	addLater := func(w *gapWorld) { w.addLab(compare.Period{From: w.whole.To - 10*minute, To: w.whole.To}, w.storage) }
	for name, c := range map[string]struct {
		arrange      func(w *gapWorld)
		result, says string
	}{
		"it was switched off":   {addLater, verify.Complete, "no samples of this period"},
		"it has lost its disks": {addLater, verify.Failed, "Its gaps in this period stay open"},
		"it is filtered out": {func(w *gapWorld) {
			w.addLab(w.whole, &database{})
			w.options.Ignored = [][]*labels.Matcher{{fetch.OneOf("cluster", lab.Name)}}
		}, verify.Complete, "drop all"},
		"it does not match": {func(w *gapWorld) {
			w.addLab(w.whole, w.storage)
			w.options.Selectors = [][]*labels.Matcher{{fetch.OneOf("cluster", shop.Name)}}
		}, verify.Complete, "--match"},
		"the storage has none of it": {func(w *gapWorld) { w.addLab(w.whole, &database{}) }, verify.Failed, "has none of the series"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newPairWorld(t, 7*minute).startWithGap(false)
			w.options.Group, w.gap = nil, 0
			gap := fsm.GapRecord{Group: &lab, Period: fsm.Period(w.lossIn), Interval: interval, Cause: fsm.CauseAway}
			if name == "it was switched off" {
				gap.Cause = fsm.CauseSilent
			}
			expect.NoError(t, apply(w.cluster, &fsm.GapOp{Op: fsm.OpAdd, Gaps: []fsm.GapRecord{gap}}))
			c.arrange(w)

			outcome := w.refill()
			expect.Equal(t, "the samples", w.sentByJob(), "map[:40 alert0:40 app:80 own0:40]")
			expect.Equal(t, "the result", outcome.Result, c.result)
			gaps := api.NewGapList(w.cluster.state.Gaps()).Gaps
			expect.Equal(t, "the gaps of shop and lab", gaps[0].State+" "+gaps[1].State, "closed open")
			skipped := outcome.Before.NotCompared
			expect.Equal(t, fmt.Sprint("whether lab is explained in ", skipped),
				len(skipped) == 1 && skipped[0].ID() == lab && strings.Contains(skipped[0].Reason, c.says), true)

			var run proof.Run
			outcome.After.Record(&run)
			expect.Equal(t, "the recorded groups", fmt.Sprint(run.Groups, len(run.ByGroup), run.LacksGroups), "1 1 true")
			expect.Equal(t, "whether it verifies no time", run.IsNarrowed, skipped[0].IsUnstored)
		})
	}
}

func TestTwoURLsOfTheSurvivorCloseNoGap(t *testing.T) {
	w := newPairWorld(t, 7*minute).startWithGap(false)
	w.options.Servers[0] = w.serve(serveServer(w.servers[1], w.today, "1"))
	outcome := w.refill()
	expect.Equal(t, "the gap", w.cluster.gap().State, api.GapOpen)
	expect.Equal(t, "the result", outcome.Result, verify.Failed)
	expect.Equal(t, "the samples", w.sentByJob(), "map[app:80]")
}

func TestURLThatLeadsToAnotherGroupClosesNoGap(t *testing.T) {
	w := newPairWorld(t, 7*minute).startWithGap(false)
	w.addLab(w.whole, w.storage)
	w.options.Servers[2] = w.options.Servers[0]
	w.options.Known = known{shop: {Sending: []string{"1"}, Silent: []string{"0"}}, lab: sending("0", "1")}
	expect.Equal(t, "the result", w.refill().Result, verify.Failed)
	expect.Equal(t, "the gap", w.cluster.gap().State, api.GapOpen)
}

// The servers lose their disks after the refill has read them, so nothing shows that the storage has the samples.
func TestGapStaysOpenIfItsGroupCannotBeComparedAfterwards(t *testing.T) {
	w := newPairWorld(t, 7*minute).startWithGap(false)
	w.options.Group = nil
	w.addLab(w.whole, w.storage)
	w.showsNothing = true
	w.beforeStoring = func(set labels.Labels) {
		if set.Get("__name__") == "up" { // the last samples that are sent
			for _, server := range w.servers {
				server.mu.Lock()
				server.series = nil
				server.mu.Unlock()
			}
		}
	}
	outcome := w.refill()
	expect.Equal(t, "the gap", w.cluster.gap().State, api.GapOpen)
	expect.Equal(t, "the result", outcome.Result, verify.Failed)
}

func TestFormerSourceIsNamedInsteadOfAnotherGroupsServers(t *testing.T) {
	w := newPlainWorld(t).start()
	w.options.Configured = []string{w.options.Servers[0].URL, w.options.Servers[1].URL, "lab-a", "lab-b"}
	w.options.Known = known{shop: {Sending: []string{"0", "1"}, Silent: []string{"old"}}, lab: sending("0", "1")}
	unread := expect.Value(verify.Open(t.Context(), w.options)).Unread()
	expect.Equal(t, "the summary", unread.Summary(), "no server was read for source old of group shop")
}

func TestServersWithoutNamesAreToldApartByTheirStartTime(t *testing.T) {
	w := newPlainWorld(t).start()
	startedAt := func(started string) fetch.Endpoint {
		mux := http.NewServeMux()
		mux.Handle("/", serveServer(w.servers[0], w.today, ""))
		mux.HandleFunc("/api/v1/status/runtimeinfo", func(response http.ResponseWriter, _ *http.Request) {
			respond(response, map[string]string{"startTime": started})
		})
		return w.serve(mux)
	}
	for second, want := range map[string]int{"08:00": 1, "09:00": 2} {
		w.options.Servers = []fetch.Endpoint{startedAt("08:00"), startedAt(second)}
		checker := expect.Value(verify.Open(t.Context(), w.options))
		expect.Equal(t, "the servers", checker.CountServers(fsm.GroupID{Name: "default"}), want)
	}
}

func TestFrozenServersAreSkippedTogether(t *testing.T) {
	const frozen = 3
	w := newPlainWorld(t).start()
	var waiting atomic.Int64
	var hasOverlapped atomic.Bool
	for range frozen {
		server := w.serve(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if waiting.Add(1) == frozen {
				hasOverlapped.Store(true)
			}
			<-r.Context().Done()
			waiting.Add(-1)
		}))
		server.FirstResponseTimeout = time.Second
		w.options.Servers = append(w.options.Servers, server)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	unread := expect.Value(verify.Open(ctx, w.options)).Unread()
	expect.Equal(t, "the skipped servers", len(unread.Servers), frozen)
	expect.Equal(t, "whether "+unread.Summary(), strings.Contains(unread.Summary(), "timed out"), true)
	expect.Equal(t, "whether they were asked together", hasOverlapped.Load(), true)
}
