package upgrade

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

const compactEncoding = "highlander-compact"

// runInBothDirections runs a test with this build and each of rollingReleases, in either order.
func runInBothDirections(t *testing.T, test func(t *testing.T, from, to string)) {
	t.Parallel()
	for commit := range rollingReleases {
		old, this := harness.ReleaseBinary(t, commit), harness.Binary(t)
		t.Run("from "+commit, func(t *testing.T) { test(t, old, this) })
		t.Run("to "+commit, func(t *testing.T) { test(t, this, old) })
	}
}

// podsOf returns one sample for each of many series, whose labels hardly compress.
func podsOf(metric string, pods int) (points []harness.Point) {
	for i := range pods {
		p := harness.NewPoint("__name__", metric, "uid", fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, i))))
		p.Value = float64(i) / 4
		points = append(points, p)
	}
	return points
}

func TestCompactEncodingBetweenReleases(t *testing.T) {
	runInBothDirections(t, func(t *testing.T, from, to string) {
		const pods, rounds = 200, 6
		storage := harness.StartPrometheus(t, harness.PrometheusOptions{Name: "storage"})
		centre := harness.NewCluster(t, 1, harness.DestinationAt("lts", storage.ReceiveURL()))
		centre.Nodes[0].Program = to
		link := harness.DestinationAt("central", centre.Start().WaitReady().Nodes[0].WriteURL())
		link["compression"] = "compact"
		site := harness.NewCluster(t, 1, link)
		site.Nodes[0].Program = from
		site.Start().WaitReady()
		for round := range rounds {
			if round == rounds/2 { // the centre loses its dictionary
				centre.Nodes[0].Stop()
				centre.Start().WaitReady()
			}
			harness.WriteTo(t, site.Nodes[0].WriteURL(), podsOf("pod", pods)...)
			site.WaitDrained("central")
		}
		centre.WaitDrained("lts")
		metrics := expect.Value(site.Nodes[0].Metrics())
		sent := metrics.Sum("highlander_egress_sent_samples_total", "encoding", compactEncoding)
		expect.Equal(t, "all requests after the first were compact", sent >= pods*(rounds-1), true)
		expect.Equal(t, "stored samples", expect.Value(harness.CountSamples("http://"+storage.Web, "pod")), pods*rounds)
		sum := expect.Value(harness.Query("http://"+storage.Web, "sum(sum_over_time(pod[1h]))"))[0]
		expect.Equal(t, "sum of the values", sum, rounds*pods*(pods-1)/8)
	})
}

// Samples go from a site of 1.8.0 through this build to a centre of 1.8.0, which is then upgraded.
func TestPeersWithoutTheCompactEncoding(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	const pods = 200
	old := harness.ReleaseBinary(t, harness.Release180)
	storage := harness.StartPrometheus(t, harness.PrometheusOptions{Name: "storage"})
	start := func(program string, destination harness.Map) *harness.Cluster {
		c := harness.NewCluster(t, 1, destination)
		c.Nodes[0].Program = program
		return c.Start().WaitReady()
	}
	centre := start(old, harness.DestinationAt("lts", storage.ReceiveURL()))
	link := harness.DestinationAt("central", centre.Nodes[0].WriteURL())
	link["compression"] = "compact"
	relay := start("", link)
	site := start(old, harness.DestinationAt("central", relay.Nodes[0].WriteURL()))

	rounds := 0
	deliverUntilStatusSays := func(words string) {
		expect.Eventually(t, "a status with "+words, func() error {
			harness.WriteTo(t, site.Nodes[0].WriteURL(), podsOf("pod", pods)...)
			rounds++
			site.WaitDrained("central")
			relay.WaitDrained("central")
			status := strings.Join(strings.Fields(relay.Nodes[0].Command("status").Stdout), " ")
			return expect.ErrorUnless(strings.Contains(status, words), "%s", status)
		})
	}
	deliverUntilStatusSays("not highlander 1.9.0 or later")
	centre.Nodes[0].Stop()
	centre.Nodes[0].Program = ""
	centre.Start().WaitReady()
	deliverUntilStatusSays("Compact encoding is in use")
	centre.WaitDrained("lts")
	expect.Equal(t, "stored samples", expect.Value(harness.CountSamples("http://"+storage.Web, "pod")), pods*rounds)
}

// The id of a compact request, and of one that takes several batches, depends on the output of the Snappy encoder. So a
// new version of that library could hide a retry from the next leader.
func TestRetryIsRecognizedByALeaderOfAnotherRelease(t *testing.T) {
	runInBothDirections(t, func(t *testing.T, from, to string) {
		centre := harness.NewCluster(t, 2, harness.DestinationAt("lts", "http://"+harness.Address(harness.FreePort())))
		centre.Nodes[0].Program = from
		centre.Nodes[1].Program = to
		url := centre.Start().WaitReady().Nodes[0].WriteURL() + "?highlander_source=a&highlander_group="
		link := harness.DestinationAt("central", url+"compact")
		link["compression"] = "compact"
		var samples uint64
		var requests [][]harness.Point
		for _, pods := range []int{1, 2, 20, 100, 500, 2000, 10_000} { // the encoder has variants for different sizes
			requests = append(requests, podsOf(fmt.Sprint("pods", pods), pods))
			samples += uint64(pods)
		}
		for _, leader := range centre.Nodes {
			centre.MakeLeader(leader)
			site := harness.NewCluster(t, 1, link).Start().WaitReady() // a new site does not know that these are retries
			for _, points := range requests {
				harness.WriteTo(t, url+"plain", points...)
				if len(points) <= 2000 { // the site would split and join a larger one as its timing dictates
					harness.WriteTo(t, site.Nodes[0].WriteURL(), points...)
					site.WaitDrained("central")
				}
			}
			site.WaitDestination("central", "compact requests", func(d harness.Destination) bool {
				return d.Compression == "compact"
			})
		}
		for group, want := range map[string]uint64{"plain": samples, "compact": samples - 10_000} {
			g := centre.WaitGroup(group, "to count the retries", func(g harness.Group) bool {
				return g.Samples.Accepted+g.Samples.Duplicate >= 2*want
			})
			expect.Equal(t, "accepted samples of "+group, g.Samples.Accepted, want)
		}
	})
}
