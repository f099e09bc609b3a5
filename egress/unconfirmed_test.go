package egress_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/sitelink"
	"github.com/highlander-io/highlander/test/expect"
)

// likeIngestStorage responds like Mimir with ingest storage, for a tenant to which others keep writing. The distributor
// acknowledges every sample, and the ingesters discard those that are an hour behind the tenant's newest one.
func likeIngestStorage(w *write) answer {
	w.samples = slices.DeleteFunc(w.samples, func(p point) bool { return time.Since(time.UnixMilli(p.t)) > time.Hour })
	return ok
}

// leadAndList is lead, together with the search for unconfirmed backlogs.
func (r *gapRig) leadAndList(d egress.Destination) (_ *egress.Egress, stop func()) {
	e := r.egress(d)
	stopLeading := r.lead(e)
	ctx, cancel := context.WithCancel(r.t.Context())
	var listing sync.WaitGroup
	listing.Go(func() { expect.NoError(r.t, e.ListUnconfirmed(ctx)) })
	r.t.Cleanup(listing.Wait)
	return e, func() { cancel(); listing.Wait(); stopLeading() }
}

// scrapeMinutes commits a scrape at the end of each minute.
func (r *gapRig) scrapeMinutes(minutes int) {
	for range minutes {
		time.Sleep(time.Minute)
		r.batch("", time.Now().UnixMilli(), "s")
	}
}

// missingMinutes describes the list of gaps, in minutes since the test began. It first waits for the next listing.
func (r *gapRig) missingMinutes() (text string) {
	time.Sleep(10 * time.Second)
	gaps, _ := r.state.Gaps()
	for _, g := range gaps {
		text += g.Group.Name + " " + g.Cause + ":"
		for _, p := range g.Missing {
			text += fmt.Sprintf(" %d-%d", (p.From-r.began.UnixMilli())/60_000, (p.To-r.began.UnixMilli())/60_000)
		}
		text += ";"
	}
	return text
}

func withHeader(name, value string) func(*write) answer {
	return func(*write) answer { return answer{status: 204, header: map[string]string{name: value}} }
}

func TestAnOldBacklogIsAGapIfTheStorageMayHaveDiscardedIt(t *testing.T) {
	const azure = "http://x.westeurope-1.metrics.ingest.monitor.azure.com/api/v1/write"
	validates := func(w *write) answer {
		if w.series[sitelink.ProbeSeries] {
			return answer{status: 400, body: "out of bounds"}
		}
		return ok
	}
	for name, tt := range map[string]struct {
		storage          func(*write) answer
		url              string
		minutes          int
		window, ageLimit time.Duration
		want             string
	}{
		"ingest storage":            {storage: likeIngestStorage, minutes: 180, want: "g unconfirmed: 1-120;"},
		"a short outage":            {storage: likeIngestStorage, minutes: 50},
		"beyond the window":         {minutes: 180, window: 2 * time.Hour, want: "g unconfirmed: 1-60;"},
		"within the window":         {minutes: 180, window: 12 * time.Hour},
		"a storage that validates":  {storage: validates, minutes: 180},
		"VictoriaMetrics":           {storage: withHeader("X-Server-Hostname", "vm"), minutes: 180},
		"a highlander":              {storage: withHeader(sitelink.HeaderHighlander, "backlog"), minutes: 180},
		"Azure":                     {storage: validates, url: azure, minutes: 50, want: "g unconfirmed: 1-30;"},
		"Azure, despite a window":   {url: azure, minutes: 50, window: 12 * time.Hour, want: "g unconfirmed: 1-30;"},
		"Azure, after a short wait": {url: azure, minutes: 15},
		"Azure with an age limit":   {url: azure, minutes: 50, ageLimit: 19 * time.Minute, want: "g age_limit: 1-30;"},
	} {
		run(t, name, func(t *testing.T) {
			r, d := newGapRig(t, tt.storage), to("lts")
			if dial := r.dial; tt.url != "" {
				d.URL = tt.url
				r.dial = func(ctx context.Context, network, _ string) (net.Conn, error) {
					return dial(ctx, network, storageAddress)
				}
			}
			d.OutOfOrderTimeWindow = configuredWindow(tt.window)
			d.QueueConfig.SampleAgeLimit = config.Duration(tt.ageLimit)
			r.scrapeMinutes(tt.minutes)
			time.Sleep(time.Second)
			r.leadAndList(d)
			r.drained(t, "lts")
			expect.Equal(t, "gaps", r.missingMinutes(), tt.want)
		})
	}
}

func TestOnlyADeliveredBacklogIsUnconfirmed(t *testing.T) {
	run(t, "it is skipped", func(t *testing.T) {
		r, d := newGapRig(t, func(*write) answer { return answer{status: 503} }), to("lts")
		d.QueueConfig.MaxBackoff = config.Duration(time.Minute)
		r.scrapeMinutes(180)
		e, _ := r.leadAndList(d)
		time.Sleep(5 * time.Second)
		expect.NoError(t, e.Skip(t.Context(), "lts", 0))
		r.storage.program(likeIngestStorage)
		r.scrapeMinutes(2)
		expect.Equal(t, "gaps", r.missingMinutes(), "g skipped: 1-180;")
	})
	run(t, "another group begins later", func(t *testing.T) {
		r := newGapRig(t, likeIngestStorage)
		r.scrapeMinutes(150)
		r.group = "new"
		r.scrapeMinutes(30)
		time.Sleep(time.Second)
		r.leadAndList(to("lts"))
		r.drained(t, "lts")
		expect.Equal(t, "gaps", r.missingMinutes(), "g unconfirmed: 1-120;")
	})
	run(t, "old samples are imported", func(t *testing.T) {
		r := newGapRig(t, nil)
		r.leadAndList(to("lts"))
		r.scrapeMinutes(1)
		r.batch("", time.Now().Add(-48*time.Hour).UnixMilli(), "old")
		expect.Equal(t, "gaps", r.missingMinutes(), "")
	})
}

func TestAFailedTestDoesNotHideAnUnconfirmedBacklog(t *testing.T) {
	run(t, "429", func(t *testing.T) {
		tests := 0
		r := newGapRig(t, func(w *write) answer {
			if !w.series[sitelink.ProbeSeries] {
				return likeIngestStorage(w)
			}
			if tests++; tests <= 10 {
				return answer{status: 429}
			}
			return ok
		})
		r.scrapeMinutes(180)
		time.Sleep(time.Second)
		r.leadAndList(to("lts"))
		r.scrapeMinutes(2)
		expect.Equal(t, "gaps while the test fails", r.missingMinutes(), "")
		r.scrapeMinutes(10)
		expect.Equal(t, "gaps", r.missingMinutes(), "g unconfirmed: 1-120;")
		expect.Equal(t, "tests", tests, 11)
	})
}

func TestAnUnconfirmedBacklogSurvivesAnElectionDuringItsDelivery(t *testing.T) {
	run(t, "", func(t *testing.T) {
		r, d := newGapRig(t, likeIngestStorage), to("lts")
		r.storage.latency = 300 * time.Millisecond
		d.AcceptsRepeats = config.RepeatsRefused
		r.scrapeMinutes(180)
		_, stop := r.leadAndList(d)
		time.Sleep(15 * time.Second)
		r.depose(stop)
		r.leadAndList(d)
		r.scrapeMinutes(2)
		gaps := r.missingMinutes()
		if !strings.HasPrefix(gaps, "g unconfirmed: 1-") || !strings.HasSuffix(gaps, "-120;") {
			t.Errorf("gaps: %s", gaps)
		}
	})
}

func TestAReplayDoesNotCloseAnUnconfirmedGap(t *testing.T) {
	run(t, "", func(t *testing.T) {
		r := newGapRig(t, likeIngestStorage)
		r.operate(&fsm.Retention{Duration: (24 * time.Hour).Milliseconds(), MaxBytes: 1 << 30, Time: time.Now().UnixMilli()})
		r.scrapeMinutes(180)
		time.Sleep(time.Second)
		e, _ := r.leadAndList(to("lts"))
		r.drained(t, "lts")
		expect.Equal(t, "gaps", r.missingMinutes(), "g unconfirmed: 1-120;")

		minute := func(n int64) int64 { return r.began.UnixMilli() + n*60_000 }
		gap := fsm.GapRecord{Group: &fsm.GroupID{Name: "g"}, Destination: "lts", Cause: egress.DroppedSkipped}
		gap.Period = fsm.Period{From: minute(150), To: minute(160)}
		r.operate(&fsm.GapOp{Op: fsm.OpAdd, Gaps: []fsm.GapRecord{gap}})
		expect.NoError(t, e.StartReplay(t.Context(), expect.Value(e.PlanReplay(t.Context(), "lts", time.Time{}))))
		r.drained(t, "lts")
		expect.Equal(t, "gaps after a replay", r.missingMinutes(), "g unconfirmed: 1-120;g skipped:;")

		gap.Period, gap.ClosedBy = fsm.Period{From: minute(0), To: minute(121)}, fsm.ClosedByRefill
		r.operate(&fsm.GapOp{Op: fsm.OpClose, Gaps: []fsm.GapRecord{gap}})
		expect.Equal(t, "gaps after a comparison", r.missingMinutes(), "g unconfirmed:;g skipped:;")
	})
}
