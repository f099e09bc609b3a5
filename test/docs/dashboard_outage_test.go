package docs

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

const rateInterval = 3 * time.Second

// liveDashboard runs the dashboard's queries at a Prometheus server that scrapes a cluster.
type liveDashboard struct {
	t          *testing.T
	cluster    *harness.Cluster
	prometheus string
}

var liveVariables = strings.NewReplacer("$job", "highlander", "$cluster", "", "$namespace", "", "$__rate_interval", rateInterval.String())

func (d liveDashboard) queryOf(title string) string {
	panels := readPanels(d.t)
	return liveVariables.Replace(panels[slices.IndexFunc(panels, func(p panel) bool { return p.Title == title })].Targets[0].Expr)
}

// compare returns an error unless a query's only result is within a tolerance of the wanted value.
func (d liveDashboard) compare(title, query string, want, tolerance float64) error {
	got, err := harness.Query(d.prometheus, query)
	return errors.Join(err, expect.ErrorUnless(len(got) == 1 && math.Abs(got[0]-want) <= tolerance, "%s is %v, want %v", title, got, want))
}

// waitForStatus waits until the destination has a state, the panels agree with the leader's status, and every query has a
// result unless its panel explains why not.
func (d liveDashboard) waitForStatus(state string) {
	expect.Eventually(d.t, "the dashboard to show the state "+state, func() error {
		var status api.Document
		_, body, err := d.cluster.Leader().Get("/api/v1/status")
		if err := errors.Join(err, json.Unmarshal([]byte(body), &status)); err != nil {
			return err
		}
		to, covered := status.Destinations[0], status.Storage.OutageCoveredSeconds
		if to.State != state || covered == nil {
			return fmt.Errorf("the status is %s", body)
		}
		check := func(title string, want, tolerance float64) {
			err = errors.Join(err, d.compare(title, d.queryOf(title), want, tolerance))
		}
		link := float64(slices.Index([]string{"up", "paused", "retrying", "blocked"}, state))
		check("Link", link, 0)
		check("Link over time", link, 0)
		check("Behind by", to.LagSeconds(), 3)
		check("Behind over time", to.LagSeconds(), 3)
		check("Disk lasts", *covered, *covered/4) // each node measures for itself
		check("Backlog too old in", float64(*to.TooOldIn.Window), 3)
		check("Open gaps", float64(status.Gaps.Recent), 0)
		check("Not verified for", -1, 0)
		check("Problems", float64(len(status.Problems)), 0)
		check("Nodes that may still fail", 1, 0)
		check("Dead letters, in samples", float64(to.Samples.DeadLetter), 0)
		rate := status.Groups[0].AcceptedPerSecond
		check("Samples accepted, by group", rate, rate/2)
		if state == "up" {
			check("Samples delivered", rate, rate/2)
			err = errors.Join(err, d.compare("bytes are sent", d.queryOf("Bytes on the link")+" > bool 0", 1, 0))
		}
		return errors.Join(err, d.runAllQueries())
	})
}

func (d liveDashboard) runAllQueries() (all error) {
	for _, p := range readPanels(d.t) {
		for _, target := range p.Targets {
			got, err := harness.Query(d.prometheus, liveVariables.Replace(target.Expr))
			all = errors.Join(all, err, expect.ErrorUnless(len(got) > 0 || p.FieldConfig.Defaults.NoValue != "", "%s is empty", p.Title))
		}
	}
	return all
}

func TestDashboardAgreesWithTheStatusDuringAnOutageAndAJoin(t *testing.T) {
	r := harness.NewRig(t, 3)
	to := r.Storage.Destination()
	to["out_of_order_time_window"] = "12h"
	r.SetDestinations(to)
	r.Start().Pair()
	p := harness.StartPrometheus(t, harness.PrometheusOptions{
		Name: "monitoring", Job: "highlander", Targets: r.WebAddresses(), Interval: "250ms",
	})
	d := liveDashboard{t, r.Cluster, "http://" + p.Web}
	r.CommandUntilDone("source", "promote", "g", "b")
	d.waitForStatus("up")

	r.Storage.Down()
	d.waitForStatus("retrying")
	expect.Eventually(t, "the last deliveries to leave the graphs", func() error {
		return d.compare("bytes", "max(max_over_time(("+d.queryOf("Bytes on the link")+")[2s:100ms]))", 0, 0)
	})
	began := time.Now()
	r.Replace(r.Followers()[0])
	time.Sleep(rateInterval)
	d.waitForStatus("retrying")
	for _, title := range []string{"Samples delivered", "Bytes on the link", "Switchovers, by reason"} {
		highest := fmt.Sprintf("max(max_over_time((%s)[%dms:100ms]))", d.queryOf(title), time.Since(began).Milliseconds())
		expect.NoError(t, d.compare(title+" during the join", highest, 0, 0))
	}

	r.Storage.Refuse(harness.Always(harness.Reply{Status: http.StatusUnauthorized}))
	r.Storage.Up()
	d.waitForStatus("blocked")
	r.Storage.Refuse(nil)
	d.waitForStatus("up")
}
