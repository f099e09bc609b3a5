package packages

import (
	"encoding/json"
	"fmt"
	"math"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

const scrapeInterval = 5 * time.Second

// The setup of docs/guide/three-nodes.md without TLS: three machines with a node each, and a Prometheus pair with HAProxy on the first two.
// It takes seven minutes, because the first run of verify.every is due after five.
func TestThreeMachinesAsClusterInitSays(t *testing.T) {
	harness.OnlyForRelease(t)
	harness.Debian(t, "haproxy", "haproxy")
	harness.Debian(t, "sudo", "sudo")
	machines := startSite(t, 3)
	servers := map[string]*siteMachine{"a": machines[0], "b": machines[1]}
	followClusterInit(t, machines, servers)
	began := time.Now()

	awaitHealthy(t, machines)
	rebooted := servers[statusOf(t, machines[2]).Groups[0].Current]
	rebooted.reboot()
	awaitHealthy(t, machines)
	checkOrderOfUnits(t, rebooted)

	leader := servers[statusOf(t, machines[2]).Groups[0].Current] // the worst case: the leader dies with the current source
	leader.run("highlander", "cluster", "transfer-leadership", leader.name)
	awaitStored(t)
	leader.powerOff()
	awaitStored(t)
	leader.powerOn()
	awaitHealthy(t, machines)

	expect.EventuallyWithin(t, 10*time.Minute, "a scheduled run of verify", func() error {
		time.Sleep(time.Second)
		runs := statusOf(t, machines[2]).Verifications
		return expect.ErrorUnless(len(runs) == 1 && runs[0].LastResult != "" && runs[0].LastResult != "waiting", "%+v", runs)
	})
	expect.Equal(t, "verify", statusOf(t, machines[2]).Verifications[0], verification{LastResult: "complete"})
	checkEachScrapeIsStoredOnce(t, began, machines[:2])
}

// followClusterInit runs the commands that `cluster init` prints, each where its heading says.
func followClusterInit(t *testing.T, machines []*siteMachine, servers map[string]*siteMachine) {
	t.Helper()
	operator := newWorkstation(t, machines)
	said := operator.shell("highlander cluster init n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3 " +
		"--remote-write.url http://" + storageAddress + "/api/v1/write")
	for _, m := range machines {
		operator.shell(fmt.Sprintf("echo 'verify: {prometheus: [%q, %q], query_url: %q, every: 1h}' >>%s/highlander.yml",
			"http://10.0.0.1:9090", "http://10.0.0.2:9090", "http://"+storageAddress, m.name))
		m.shell("! systemctl is-enabled highlander-haproxy || exit 1")
		// The systemd of RHEL 8 does not know this system call.
		m.shell(`mkdir /etc/systemd/system/highlander.service.d
			printf '[Service]\nSystemCallFilter=~pidfd_open\n' >/etc/systemd/system/highlander.service.d/old.conf
			systemctl daemon-reload`)
	}
	machines[0].shell(`printf 'listen other\n bind :80\n' >>/etc/haproxy/haproxy.cfg; systemctl enable --now haproxy`)

	for _, line := range linesBelow(t, said, "Copy the files") {
		operator.shell(line)
	}
	for i, line := range linesBelow(t, said, "Start each node") {
		machines[i].shell(line)
	}
	expect.Eventually(t, "the status", func() error {
		_, err := operator.try(linesBelow(t, said, "See the cluster")[0])
		return err
	})
	for source, m := range servers {
		for _, line := range linesBelow(t, said, "Start HAProxy") {
			m.shell(line)
		}
		entry := strings.Join(linesBelow(t, said, "Add this to each server"), "\n")
		m.writeFile("/etc/prometheus/prometheus.yml", fmt.Sprintf(
			"global: {scrape_interval: %s}\n%s\n  - {job_name: clock, static_configs: [{targets: [%q]}]}\n",
			scrapeInterval, strings.Replace(entry, "highlander_source=a", "highlander_source="+source, 1), targetAddress))
		m.shell("rm -rf /var/lib/prometheus/metrics2/*; systemctl enable --now prometheus")
		expect.Eventually(t, "Prometheus on "+m.name, func() error {
			_, err := harness.Get("http://" + m.address + ":9090/-/ready")
			return err
		})
	}
	machines[0].run("systemctl", "is-active", "haproxy")
}

// linesBelow returns the indented lines that follow a heading, without that indentation.
func linesBelow(t *testing.T, text, heading string) (lines []string) {
	t.Helper()
	_, rest, _ := strings.Cut(text, "\n"+heading)
	for _, line := range strings.Split(rest, "\n")[1:] {
		line, isIndented := strings.CutPrefix(line, "  ")
		if !isIndented {
			break
		}
		lines = append(lines, line)
	}
	if len(lines) == 0 {
		t.Fatalf("nothing follows %q in\n%s", heading, text)
	}
	return lines
}

type verification struct {
	LastResult  string `json:"last_result"`
	LastFailure string `json:"last_failure"`
}

type siteStatus struct {
	harness.Status
	Verifications []verification
}

func statusOf(t *testing.T, m *siteMachine) (status siteStatus) {
	t.Helper()
	expect.Eventually(t, "the status of "+m.name, func() error {
		page, err := harness.Get("http://" + m.address + ":6745/api/v1/status")
		if err != nil {
			return err
		}
		status = siteStatus{}
		expect.NoError(t, json.Unmarshal([]byte(page), &status))
		return expect.ErrorUnless(!status.Stale, "it is stale")
	})
	return status
}

// awaitHealthy waits until all nodes are ready, and both servers are sending.
func awaitHealthy(t *testing.T, machines []*siteMachine) {
	t.Helper()
	now := time.Now()
	expect.EventuallyWithin(t, 3*time.Minute, "three nodes and two sources", func() error {
		time.Sleep(time.Second)
		for _, m := range machines {
			if _, err := harness.Get("http://" + m.address + ":6745/-/ready"); err != nil {
				return err
			}
		}
		groups := statusOf(t, machines[2]).Groups
		isBehind := func(s harness.SourceStatus) bool { return s.NewestSampleAt.Before(now.Add(2 * scrapeInterval)) }
		isHealthy := len(groups) == 1 && len(groups[0].Sources) == 2 && !slices.ContainsFunc(groups[0].Sources, isBehind)
		return expect.ErrorUnless(isHealthy, "%+v", groups)
	})
}

// checkOrderOfUnits reads the journal of a machine that has booted, shut down, and booted again.
func checkOrderOfUnits(t *testing.T, m *siteMachine) {
	t.Helper()
	journal := m.run("journalctl", "--merge", "--output", "cat", "--identifier", "systemd")
	for _, event := range []string{
		"Stopped prometheus.service", "Stopping highlander-haproxy.service", "Stopped highlander-haproxy.service",
		"Stopping highlander.service", "Started highlander-haproxy.service", "Started prometheus.service",
	} {
		_, rest, found := strings.Cut(journal, event)
		if !found {
			t.Errorf("%q is not among the remaining events:\n%s", event, journal)
			return
		}
		journal = rest
	}
}

// sampleTimes returns when the samples of a series were scraped, in seconds.
func sampleTimes(t *testing.T, server, series string) (times []float64) {
	t.Helper()
	var body struct {
		Data struct {
			Result []struct{ Values [][2]json.Number }
		}
	}
	expect.NoError(t, json.Unmarshal([]byte(expect.Value(harness.Get("http://"+server+"/api/v1/query?query="+url.QueryEscape(series)+"[1h]"))), &body))
	for _, result := range body.Data.Result {
		for _, sample := range result.Values {
			times = append(times, expect.Value(sample[0].Float64()))
		}
	}
	slices.Sort(times)
	return times
}

// awaitStored waits until the storage has a scrape that lies in the future now.
func awaitStored(t *testing.T) {
	t.Helper()
	want := float64(time.Now().Add(scrapeInterval).Unix())
	expect.EventuallyWithin(t, 3*time.Minute, "new samples at the storage", func() error {
		time.Sleep(time.Second)
		times := sampleTimes(t, storageAddress, "clock_total")
		return expect.ErrorUnless(len(times) > 0 && times[len(times)-1] > want, "%d older ones", len(times))
	})
}

// checkEachScrapeIsStoredOnce compares the storage with the servers' own databases. The servers scrape at different
// moments of an interval, so each scrape must have a stored one within an interval, and no interval may have three.
func checkEachScrapeIsStoredOnce(t *testing.T, since time.Time, servers []*siteMachine) {
	t.Helper()
	until, interval := time.Now(), scrapeInterval.Seconds()
	awaitStored(t)
	for _, series := range []string{`up{job="clock"}`, "clock_total"} {
		stored := sampleTimes(t, storageAddress, series)
		for i := 2; i < len(stored); i++ {
			if stored[i]-stored[i-2] < 1.01*interval {
				t.Errorf("%s is doubled: %.3f", series, stored[i-2:i+1])
			}
		}
		for _, m := range servers {
			scraped := sampleTimes(t, m.address+":9090", series)
			for _, at := range scraped {
				isNear := func(other float64) bool { return math.Abs(other-at) < 0.95*interval }
				isDue := at > float64(since.Add(scrapeInterval).Unix()) && at < float64(until.Unix())
				if isDue && !slices.ContainsFunc(stored, isNear) {
					t.Errorf("%s is missing at %.3f, when the server on %s scraped it", series, at, m.name)
				}
			}
			expect.Equal(t, "the server has scraped for minutes", len(scraped) > 30, true)
			t.Logf("%s: %d samples are stored, and the server on %s has %d", series, len(stored), m.name, len(scraped))
		}
	}
}
