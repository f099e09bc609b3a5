package egress

import (
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/model"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/fixture"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/sitelink"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

var writesGolden = flag.Bool("golden", false, "rewrite the files in testdata")

// responder is a kind of program at a destination's URL.
type responder struct {
	name                                            string
	namesHost, shakesHands, refusesV2, isHighlander bool
	page                                            string
}

var responders = []responder{
	{name: "untried"},
	{name: "prometheus"},
	{name: "prometheus-2", refusesV2: true},
	{name: "vmauth", namesHost: true},
	{name: "victoriametrics", namesHost: true, shakesHands: true, page: "Single-node VictoriaMetrics"},
	{name: "vmagent", namesHost: true, shakesHands: true, page: "<h2>vmagent</h2>"},
	{name: "victoriametrics-without-pages", namesHost: true, shakesHands: true},
	{name: "victoriametrics-without-header", shakesHands: true},
	{name: "highlander-behind-vmauth", namesHost: true, isHighlander: true},
}

func (p responder) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if p.namesHost {
		w.Header().Set("X-Server-Hostname", "vm")
	}
	if p.isHighlander {
		w.Header().Set(sitelink.HeaderHighlander, "backlog")
	}
	switch {
	case r.Method == http.MethodGet:
		_, _ = io.WriteString(w, p.page)
	case p.shakesHands && r.URL.Query().Has("get_vm_proto_version"):
		_, _ = io.WriteString(w, "1")
	case p.refusesV2 && strings.Contains(r.Header.Get("Content-Type"), "v2"):
		w.WriteHeader(http.StatusUnsupportedMediaType)
	default:
		w.WriteHeader(http.StatusNoContent)
	}
}

// deliveryTo returns a delivery that has had the first responses of a program.
func deliveryTo(t *testing.T, p responder, settings config.RemoteWrite) *delivery {
	server := httptest.NewServer(p)
	defer server.Close()
	settings.Name, settings.URL = fixture.Destination, server.URL+"/api/v1/write"
	log := fixture.NewLog(t)
	e := New(Options{
		State: log.State, Log: log, Node: log, Now: time.Now,
		Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
	})
	targets := expect.Value(e.newTargets([]Destination{{RemoteWrite: settings}}))
	d := e.newDelivery(backlog.CommonLane(settings.Name), e.memoryFor(settings.Name, targets[settings.Name]), nil)
	if p.name == "untried" {
		return d
	}
	c := d.target.client
	c.Send(t.Context(), client.Request{Protocol: d.target.protocol(), Body: wire.Compress(nil, nil)})
	c.AskHandshake(t.Context(), "t")
	c.Identify(t.Context(), "t", c.Send(t.Context(), emptyRequest("t")))
	d.health.RecordAccepted(log.Write(fsm.GroupID{Tenant: "t"}, time.Now(), "a"), 0, true)
	return d
}

// recordTest gives a delivery the result of a test. It reports false if the delivery would not make that test.
func recordTest(t *testing.T, d *delivery, result string) bool {
	refusal := client.Answer{Outcome: client.Refused, Reason: client.OutOfOrder, Status: http.StatusBadRequest}
	_, isScoutDue := d.memory.repeats.Check("t", time.Hour, 0, 0)
	switch result {
	case "repeat accepted":
		d.memory.repeats.RecordRepeat("t", time.Minute, client.Answer{Outcome: client.Delivered, Status: http.StatusOK})
		return isScoutDue
	case "repeat refused": // also a retry can show that
		d.memory.repeats.RecordRepeat("t", 0, refusal)
	case "window contradicted":
		if d.memory.claim == nil {
			return false
		}
		log := fixture.NewLog(t)
		for _, age := range []time.Duration{time.Minute, 0} {
			d.memory.claim.RecordDelivered(log.Write(fsm.GroupID{Tenant: "t"}, time.Now().Add(-age), "a"))
		}
		d.memory.claim.TakeDue(0)[0].RecordAnswer(refusal)
	}
	return true
}

// describeOrder says how a delivery may repeat and reorder samples.
func describeOrder(d *delivery) string {
	var b strings.Builder
	for _, tenant := range []string{"t", "other"} {
		span, mayGrow := d.memory.repeats.Span(tenant)
		fmt.Fprintf(&b, "%s: span %v%s", tenant, model.Duration(span), flagged(mayGrow, "+"))
		for _, c := range []struct{ span, age time.Duration }{{time.Minute, 0}, {time.Minute, time.Hour}, {time.Hour, time.Hour}} {
			oldest := time.Now().Add(-c.age).UnixMilli()
			isSafe, isScoutDue := d.memory.repeats.Check(tenant, c.span, oldest, oldest)
			fmt.Fprintf(&b, " [%s%s]", flagged(isSafe, "safe"), flagged(isScoutDue, "?"))
		}
		b.WriteString(", ")
	}
	var s Status
	s.describeDeliveries(d, &fsm.Destination{}, nil)
	reach, whyNot := d.reach()
	fmt.Fprintf(&b, "status %s%s%s", [...]string{"unknown", "accepted", "refused"}[s.Repeats],
		flagged(d.canConfirm(), ", tests the window"), flagged(d.mayReorder(), ", reorders"))
	if d.target.NewestFirst {
		fmt.Fprintf(&b, ", reach %v %.30s", model.Duration(reach), whyNot)
	}
	return strings.TrimSpace(b.String())
}

// describeForm says what a delivery does with custom buckets that a source has sent by 1.0, and what it advises.
func describeForm(d *delivery) string {
	b := &backlog.Batch{Batch: fsm.Batch{Protocol: wire.V1, Counts: wire.Counts{Histograms: 1}}}
	converts := func(f *payload.Filter) bool { return f.NewDecoder().MustDecode(b) }
	allowed := d.filter.Allowed()
	text := fmt.Sprintf("only 1.0 %v, converts %v, advises zstd %v", allowed.IsOnlyV1, converts(d.filter), allowed.ReadsZstd)
	d.filter.V2RefusedFor.Store(new("t"))
	return text + fmt.Sprintf(", converts after a fallback to 1.0 %v", converts(d.filter))
}

func flagged(isSet bool, text string) string {
	if isSet {
		return text
	}
	return ""
}

// The file has one line for each combination. A span with + may grow by a test. The brackets are for requests that span a
// minute, a minute an hour ago, and an hour: whether they are safe to retry, and with ? whether a test is due.
func TestWhatEachStorageAllows(t *testing.T) {
	var table strings.Builder
	for _, p := range responders {
		for _, message := range []string{config.MessageV1, config.MessageV2} {
			settings := config.DefaultRemoteWrite()
			settings.ProtobufMessage = message
			fmt.Fprintf(&table, "%s, %s: %s\n", p.name, message, describeForm(deliveryTo(t, p, settings)))
		}
		for _, settings := range settingsOfOrder() {
			for _, result := range []string{"untested", "repeat accepted", "repeat refused", "window contradicted"} {
				if d := deliveryTo(t, p, settings); recordTest(t, d, result) {
					fmt.Fprintf(&table, "%s, window %v, accepts_repeats %s%s, %s: %s\n", p.name, settings.OutOfOrderTimeWindow,
						settings.AcceptsRepeats, flagged(settings.NewestFirst, ", newest_first"), result, describeOrder(d))
				}
			}
		}
	}
	const path = "testdata/allowed.golden"
	if *writesGolden {
		expect.NoError(t, os.WriteFile(path, []byte(table.String()), 0o600))
	}
	got, want := strings.Split(table.String(), "\n"), strings.Split(string(expect.Value(os.ReadFile(path))), "\n")
	expect.Equal(t, "lines", len(got), len(want))
	for i := range min(len(got), len(want)) {
		expect.Equal(t, fmt.Sprint("line ", i+1), got[i], want[i])
	}
}

func settingsOfOrder() (list []config.RemoteWrite) {
	for _, window := range []*model.Duration{nil, new(model.Duration(0)), new(model.Duration(20 * time.Minute))} {
		for _, repeats := range []string{config.RepeatsAuto, config.RepeatsAccepted, config.RepeatsRefused} {
			for _, isNewestFirst := range []bool{false, true} {
				settings := config.DefaultRemoteWrite()
				settings.OutOfOrderTimeWindow = window
				settings.AcceptsRepeats = repeats
				settings.NewestFirst = isNewestFirst
				list = append(list, settings)
			}
		}
	}
	return list
}
