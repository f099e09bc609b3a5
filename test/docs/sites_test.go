package docs

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// sitesTrial takes two sites and a centre through the faults that the guide plans for.
type sitesTrial struct {
	*centre
	east, west *remoteSite
	began      time.Time // all servers are scraping since then
}

func TestSites(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	t.Run("highlander", followSitesGuide)
	t.Run("vmagent", bufferInVMAgent)
}

func followSitesGuide(t *testing.T) {
	t.Parallel()
	s := &sitesTrial{centre: startCentre(t, 3)}
	s.east = s.newSite("east", s.Followers()[0]).start()
	s.west = s.newSite("west", s.Leader()).start()
	monitor := s.startMonitor()
	s.awaitScrapes(s.east, s.west)
	expectSays(t, s.east.run("doctor"), recognizesCentre)

	s.west.node.Stop()
	until := s.switchOverWhileTheStorageFails()
	for _, server := range []*guideServer{s.west.a, s.west.b} { // each restart loses the samples that were not sent
		server.Kill()
		server.start()
		time.Sleep(10 * time.Second) // Prometheus starts scraping five seconds after it is ready
	}
	s.west.node.Start().WaitReady()
	s.expectWaiting(until, "in central backlog")
	s.toStorage.Up()
	s.WaitArrived("lts")

	s.writeFile("east.1.password", "wrong")
	s.refillWest()
	s.west.link.Down()
	s.expectWrongPassword()
	s.rotatePassword()
	expectOnlyWestSilent(t, monitor)
	s.west.link.Up()

	s.expectEachScrapeOnce(s.east, s.west)
	s.expectNoFalseProblem()
}

func bufferInVMAgent(t *testing.T) {
	t.Parallel()
	s := &sitesTrial{centre: startCentre(t, 1)}
	s.east = s.newSite("east", s.Nodes[0])
	s.Kill()
	_, url := harness.StartVMAgent(t, "http://"+s.toStorage.Address()+"/api/v1/write")
	s.east.SetDestinations(harness.DestinationAt("lts", url))
	s.awaitScrapes(s.east.start())
	until := s.switchOverWhileTheStorageFails()
	time.Sleep(15 * time.Second)
	s.expectWaiting(until, "not visible yet")
	s.toStorage.Up()
	time.Sleep(70 * time.Second) // each of vmagent's queues pauses for up to a minute
	s.expectEachScrapeOnce(s.east)
}

func utc(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// awaitStored waits until the storage has a scrape of a site from after a time.
func (s *sitesTrial) awaitStored(site *remoteSite, after time.Time) {
	site.awaitStored("http://"+s.storage.Web, after)
}

func (s *remoteSite) awaitStored(storageURL string, after time.Time) {
	query := fmt.Sprintf(`timestamp(up{cluster=%q}) > %d`, s.name, after.Unix())
	expect.EventuallyWithin(s.T, 2*time.Minute, query, func() error {
		found, err := harness.Query(storageURL, query)
		return errors.Join(err, expect.ErrorUnless(len(found) > 0, "not stored"))
	})
}

func (s *sitesTrial) awaitScrapes(sites ...*remoteSite) {
	for _, site := range sites {
		site.WaitGroup(site.name, "to have both servers", func(g harness.Group) bool { return len(g.Sources) == 2 })
	}
	s.began = time.Now()
	for _, site := range sites {
		s.awaitStored(site, s.began.Add(10*time.Second))
	}
}

// switchOverWhileTheStorageFails leaves scrapes of both of east's servers in the buffer, and returns their end.
func (s *sitesTrial) switchOverWhileTheStorageFails() (until string) {
	s.toStorage.Down()
	time.Sleep(10 * time.Second)
	group, _ := s.east.Status().Group("east")
	standby := map[string]string{"a": "b", "b": "a"}[group.Current]
	s.east.node.Must("source", "promote", "east", standby)
	s.east.WaitCurrent("east", standby)
	time.Sleep(20 * time.Second)
	until = utc(time.Now())
	time.Sleep(35 * time.Second) // verify counts the newest half minute as in transit anyway
	return until
}

func (s *sitesTrial) expectWaiting(until, finding string) {
	period := []string{"--since", utc(s.began), "--until", until}
	expectSays(s.t, s.east.run(append([]string{"verify", "--output", "json"}, period...)...), `"result": "waiting"`)
	refilled := s.east.run(append([]string{"refill"}, period...)...)
	expectSays(s.t, refilled, finding)
	expectSays(s.t, refilled, "There is nothing to send.")
}

var refillAtSite = regexp.MustCompile("at that site: `highlander (refill [^`]+)`")

// refillWest restores west's gap with the command that the centre suggests.
func (s *sitesTrial) refillWest() {
	s.awaitStored(s.west, time.Now().Add(35*time.Second))
	var command []string
	expect.Eventually(s.t, "advice to refill at the site", func() error {
		listed := s.Leader().Must("gap", "list")
		advice := refillAtSite.FindStringSubmatch(strings.Join(strings.Fields(listed), " "))
		if advice != nil {
			command = strings.Fields(advice[1])
		}
		return expect.ErrorUnless(advice != nil, "%s", listed)
	})
	refilled := s.west.run(command...)
	expectSays(s.t, refilled, "samples to lts.")
	expectSays(s.t, refilled, "The storage is complete.")
}

func (s *sitesTrial) expectWrongPassword() {
	status := s.WaitStatus("rejected requests", func(status harness.Status) error {
		return expect.ErrorUnless(status.Problem("requests_rejected").Text != "", "%+v", status.Problems)
	})
	expectSays(s.t, status.Problem("requests_rejected").Text, `(user "east.1", group "east")`)
	text := s.Leader().Command("status").Stdout
	s.t.Log(text)
	expect.Equal(s.t, "the centre claims a loss", strings.Contains(text, "samples are lost"), false)
}

func (s *sitesTrial) rotatePassword() {
	s.setUsers("east.1", "east.2", "west.1")
	configure(s.t, s.east.node, replaceTexts(s.t, s.east.config, "east.1", "east.2"))
	s.east.node.Reload()
	s.setUsers("east.2", "west.1")
}

func expectOnlyWestSilent(t *testing.T, monitor string) {
	const firing = `ALERTS{alertname="HighlanderGroupSilent", alertstate="firing", group%s"west"}`
	expect.EventuallyWithin(t, 5*time.Minute, "an alert for west alone", func() error {
		west, err := harness.Query(monitor, fmt.Sprintf(firing, "="))
		others, othersErr := harness.Query(monitor, fmt.Sprintf(firing, "!="))
		return errors.Join(err, othersErr, expect.ErrorUnless(len(west) == 1 && len(others) == 0, "%v and %v", west, others))
	})
}

// expectEachScrapeOnce counts the samples of every series at the storage.
func (s *sitesTrial) expectEachScrapeOnce(sites ...*remoteSite) {
	end := time.Now()
	seconds := end.Unix() - s.began.Unix()
	for _, site := range sites {
		s.awaitStored(site, end.Add(10*time.Second))
		counts := expect.Value(harness.Query("http://"+s.storage.Web,
			fmt.Sprintf(`count_over_time(clock_total{cluster=%q}[%ds] @ %d)`, site.name, seconds, end.Unix())))
		want := float64(seconds) / scrapeSeconds
		s.t.Logf("%s: %v samples for %v scrapes", site.name, slices.Compact(slices.Clone(counts)), want)
		const tolerance = 2 // each change of the server shifts the scrapes by a part of the interval
		if len(counts) != 20 || slices.ContainsFunc(counts, func(n float64) bool { return math.Abs(n-want) > tolerance }) {
			s.t.Errorf("%s: expected 20 series with %v samples, got %v", site.name, want, counts)
		}
		expectSays(s.t, site.run("verify", "--since", utc(s.began), "--until", utc(end)), "The storage is complete.")
	}
}

func (s *sitesTrial) expectNoFalseProblem() {
	expect.Equal(s.t, "samples that the storage has refused", s.Destination("lts").NotDelivered(), 0)
	expectSays(s.t, s.Leader().Must("gap", "list"), "closed")
	for _, cluster := range []*harness.Cluster{s.Cluster, s.east.Cluster, s.west.Cluster} {
		cluster.WaitStatus("no problem but the wrong password", func(status harness.Status) error {
			others := slices.DeleteFunc(status.Problems, func(p harness.Problem) bool { return p.Kind == "requests_rejected" })
			return expect.ErrorUnless(len(others) == 0, "%+v", others)
		})
	}
}
