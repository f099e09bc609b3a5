package system

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

func waitSilentGroups(c *harness.Cluster, want string) {
	c.WaitMetrics("the silent groups to be "+want, func(m harness.Metrics) error {
		var silent []string
		for _, group := range []string{"east", "west", "once"} {
			if m.Sum("highlander_group_silent", "group", group) > 0 {
				silent = append(silent, group)
			}
		}
		problems := int(m.Sum("highlander_problem", "kind", "site_silent"))
		return expect.ErrorUnless(strings.Join(silent, " ") == want && problems == len(silent), "%v, in %d problems", silent, problems)
	})
}

// writeAsSite sends one scrape with highlander's User-Agent.
func writeAsSite(t *testing.T, centre *harness.Node, group, source string, at time.Time) {
	up := harness.NewPoint("__name__", "up", "instance", "till", "job", "shop", "site", group)
	up.Time = at.UnixMilli()
	url := fmt.Sprintf("%s?highlander_group=%s&highlander_source=%s", centre.WriteURL(), group, source)
	request := expect.Value(http.NewRequest(http.MethodPost, url, bytes.NewReader(harness.EncodeV1([]harness.Point{up}))))
	request.Header.Set("User-Agent", "highlander/1.8.0")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Error(err)
		return
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusNoContent {
		t.Errorf("write of %s: %s", group, response.Status)
	}
}

func TestSilentSiteIsReportedUntilItReturnsOrIsForgotten(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	centre := harness.NewCluster(t, 3, harness.DestinationAt("lts", harness.StartVictoriaMetrics(t).WriteURL())).Start().WaitReady()
	follower := centre.Followers()[0]
	writeAsSite(t, follower, "once", "site", time.Now())
	sites := map[string]*harness.Node{}
	for _, name := range []string{"east", "west"} {
		site := harness.NewNode(t, name, harness.DestinationAt("central", follower.WriteURL()+"?highlander_source=site&highlander_group="+name))
		sites[name] = site.Start().WaitReady()
		harness.StartPrometheus(t, harness.PrometheusOptions{
			Name: name, Labels: map[string]string{"site": name}, WriteURL: site.WriteURL(),
			Targets: []string{harness.Address(harness.FreePort())}, // a failed scrape has five samples
		})
	}
	for name, site := range sites {
		centre.WaitGroup(name, "to have 15 scrapes", func(g harness.Group) bool { return g.Samples.Accepted >= 15*5 })
		site.Stop()
	}
	expect.EventuallyWithin(t, 5*time.Minute, "a silent site", func() error {
		return expect.ErrorUnless(centre.Status().Problem("site_silent").Kind != "", "there is none")
	})
	waitSilentGroups(centre, "east west once")

	centre.Kill()
	centre.Start().WaitReady()
	waitSilentGroups(centre, "east west once")

	replaced := centre.Followers()[0]
	centre.Replace(replaced)
	waitSilentGroups(centre, "east west once")
	centre.MakeLeader(replaced)
	sites["east"].Start()
	waitSilentGroups(centre, "west once")
	requireText(t, replaced.Must("status"), "Site west has stopped sending", "source forget west site")
	requireText(t, replaced.Must("status", "--wide"), "ago (silent)")

	// A new leader first waits two minutes for a request of the source.
	expect.EventuallyWithin(t, 3*time.Minute, "west to be forgotten", func() error {
		time.Sleep(2 * time.Second)
		r := replaced.Command("source", "forget", "west", "site")
		return expect.ErrorUnless(r.Code == 0, "%s", r.Stderr)
	})
	waitSilentGroups(centre, "once")
}

// sendAsManySites imitates 200 sites until the test ends. shop-190 to shop-194 stop after four scrapes, and shop-180 and
// a site with very long names are behind.
func sendAsManySites(t *testing.T, centre *harness.Node) {
	const interval, scrapesMax = 3 * time.Second, 150
	var sites sync.WaitGroup
	t.Cleanup(sites.Wait)
	for i := range 200 {
		group, source, first, scrapes := fmt.Sprintf("shop-%03d", i), "site", time.Now(), scrapesMax
		switch {
		case i == 0:
			group, source, first = strings.Repeat("g", 200), strings.Repeat("s", 200), first.Add(-30*time.Minute)
		case i == 180:
			first = first.Add(-time.Hour)
		case i >= 190 && i < 195:
			scrapes = 4
		}
		sites.Go(func() {
			for n := 0; n < scrapes && t.Context().Err() == nil; n++ {
				writeAsSite(t, centre, group, source, first.Add(time.Duration(n)*interval))
				time.Sleep(interval)
			}
		})
	}
}

func TestSilentAndLaggingSitesAreShownFirst(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	centre := harness.NewNode(t, "n1", harness.DestinationAt("lts", harness.StartVictoriaMetrics(t).WriteURL())).Start().WaitReady()
	sendAsManySites(t, centre)
	expect.EventuallyWithin(t, 5*time.Minute, "five silent sites", func() error {
		time.Sleep(time.Second) // the status of 200 groups is large
		text := expect.Value(centre.Status()).Problem("site_silent").Text
		return expect.ErrorUnless(text == "5 sites have stopped sending", "the problem is %q", text)
	})
	_, table, _ := strings.Cut(centre.Must("status"), "\nGROUP ")
	lines := strings.Split(table, "\n")
	requireText(t, lines[5], "shop-19", "ago (silent)")
	requireText(t, lines[6], "shop-180", "ago (lagging)")

	browser := harness.StartBrowser(t)
	browser.Open(centre.URL("/"))
	const rows = `document.querySelectorAll("tr.group")`
	requireText(t, browser.Evaluate(rows+"[4].innerText"), "shop-19", "silent", "newest sample")
	requireText(t, browser.Evaluate(rows+"[5].innerText"), "shop-180", "lagging", "newest sample 6")
	browser.WaitFor(rows+`[0].cells[0].offsetWidth > 150`, "true")
	browser.WaitFor(`[...document.querySelectorAll(".card")].every(card => card.scrollWidth <= card.clientWidth)`, "true")
}
