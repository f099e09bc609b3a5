package refill_test

import (
	"context"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/api/apiclient"
	"github.com/highlander-io/highlander/api/proof"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/refill"
)

// The storage has later scrapes, as if the central highlander sent new samples first.
func TestCentralBacklog(t *testing.T) {
	w := newGapWorld(t, 1).startWithGap(false)
	var isDelivered, lacksLeader atomic.Bool
	w.cluster.HandleFunc("GET "+api.CentralBacklogPath, func(response http.ResponseWriter, _ *http.Request) {
		if lacksLeader.Load() {
			http.Error(response, "no leader", http.StatusServiceUnavailable)
			return
		}
		var backlog api.CentralBacklog
		if !isDelivered.Load() {
			backlog.Periods = []fsm.Period{fsm.Period(w.lossIn.Widen(interval))}
		}
		api.Respond(response, http.StatusOK, backlog)
	})
	socket := filepath.Join(t.TempDir(), "s")
	listener := expect.Value(net.Listen("unix", socket))
	defer listener.Close()
	go func() { _ = http.Serve(listener, w.cluster) }()
	attempt := func() (refill.Outcome, api.RefillReason) {
		run := w.newRun()
		run.Node = apiclient.ForSocket(socket, "")
		ended, err := run.Unattended(t.Context(), true)
		if !isDelivered.Load() {
			expect.Error(t, err, nil, "add --assume-lost")
		}
		return run.Outcome, ended.Reason
	}

	outcome, reason := attempt()
	expect.Equal(t, "the attempt", reason, api.RefillAwaitsDelivery)
	expect.Equal(t, "result", outcome.Result, verify.Waiting)
	expect.Equal(t, "waiting at the central highlander", outcome.Before.WaitsIn(verify.Central), true)
	expect.Equal(t, "samples sent", len(w.sent), 0)

	lacksLeader.Store(true)
	_, reason = attempt()
	expect.Equal(t, "the attempt while the site's own node cannot ask", reason, api.RefillAwaitsDelivery)
	expect.Equal(t, "samples sent without an answer", len(w.sent), 0)

	lacksLeader.Store(false)
	isDelivered.Store(true)
	_, reason = attempt()
	expect.Equal(t, "the attempt once the backlog is gone", reason, api.RefillClosed)
}

func TestDeliveredSamplesWaitUntilTheStorageShowsLaterOnes(t *testing.T) {
	w := newGapWorld(t, 1).startWithGap(false)
	for _, s := range w.storage.series { // a buffer has been stuck since before the gap
		s.Samples = slices.DeleteFunc(s.Samples, func(x compare.Sample) bool { return x.T > w.lossIn.From-minute/2 })
	}
	expect.Equal(t, "the attempt", w.attempt(true).Reason, api.RefillAwaitsDelivery)

	w.gap = 0
	w.period = compare.Period{From: w.whole.From, To: w.lossIn.From}
	outcome := w.refill()
	expect.Equal(t, "result", outcome.Result, verify.Waiting)
	expect.Equal(t, "waiting in an unknown buffer", outcome.Before.WaitsIn(verify.UnknownBuffer), true)
	expect.Equal(t, "samples sent", len(w.sent), 0)

	w.options.AssumesLost = true
	expect.Equal(t, "result with --assume-lost", w.refill().Result, verify.Complete)
}

// A scheduled verify is overdue once CheckedAt is two intervals old.
func TestStorageThatStoresNothingAnyMoreMakesVerifyOverdue(t *testing.T) {
	w := newGapWorld(t, 1)
	w.lossIn.To = w.whole.To + minute
	w.start()
	expect.NoError(t, apply(w.cluster, &fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts"}))
	keeper := proof.Keeper{State: w.cluster.state}
	keeper.Commit = func(_ context.Context, p *fsm.Proof) error { return apply(w.cluster, p) }
	known := fsm.Period{From: w.whole.From, To: w.whole.To - 2*minute}
	w.period = compare.Period(known)
	for i := range int64(4) {
		run := proof.NewRun(proof.Request{Destination: "lts"}, &config.Verify{})
		w.refill().Before.Record(run)
		run.Time = w.whole.To + i*every.Milliseconds()
		expect.NoError(t, keeper.Record(t.Context(), run, every))

		p := proof.Load(w.cluster.state, "lts")
		expect.Equal(t, "result", p.Last.Result, verify.Waiting)
		expect.Equal(t, "time of the last progress", p.CheckedAt, w.whole.To)
		expect.Equal(t, "the verified range ends before the loss", p.Summary().Proven.To <= w.lossIn.From+interval, true)
		due, _ := p.Due(w.cluster.now(), known, every)
		w.period = compare.Period(due)
	}
}
