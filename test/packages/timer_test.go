package packages

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// writePast writes half an hour of a target's `up` that the nightly run covers.
func writePast(t *testing.T, address, instance string, began time.Time) {
	t.Helper()
	for n := range 30 {
		point := harness.NewPoint("__name__", "up", "instance", instance, "job", "app")
		point.Time = began.Add(time.Duration(n) * time.Minute).UnixMilli()
		harness.WriteTo(t, address, point)
	}
}

// The timer is off after an installation. Its unit reaches the node, a server and the storage from within its sandbox, and
// fails if the storage lacks something.
func TestNightlyVerifyRunsUnderSystemd(t *testing.T) {
	harness.OnlyForRelease(t)
	const nodeURL, timer, service = "http://127.0.0.1:6745/api/v1/write", "highlander-verify.timer", "highlander-verify.service"
	storage := harness.StartPrometheus(t, harness.PrometheusOptions{Name: "storage"})
	server := harness.StartPrometheus(t, harness.PrometheusOptions{Name: "a", WriteURL: nodeURL})
	m := newMachine(t)
	m.install(first)
	m.run("sh", "-c", "! systemctl is-enabled "+timer+" && ! systemctl is-active "+timer)

	m.writeFile("/etc/highlander/highlander.yml", fmt.Sprintf(
		"remote_write: [{name: lts, url: %q}]\nverify: {prometheus: [%q], query_url: %q}\n",
		storage.ReceiveURL(), "http://"+server.Web, "http://"+storage.Web))
	m.run("systemctl", "enable", "--now", "highlander", timer)
	m.waitVersion("127.0.0.1:6745", first)
	next := m.run("systemctl", "show", "--value", "--property", "NextElapseUSecRealtime", timer)
	if !strings.Contains(next, " 01:") && !strings.Contains(next, " 02:") {
		t.Errorf("the timer is due at %q, want a time between 01:00 and 03:00", next)
	}

	began := time.Now().Add(-50 * time.Minute)
	writePast(t, server.ReceiveURL(), "stored", began)
	writePast(t, storage.ReceiveURL(), "stored", began)
	m.run("systemctl", "start", service)
	m.waitJournal(service, "The storage is complete.")

	writePast(t, server.ReceiveURL(), "lost", began)
	m.run("sh", "-c", "! systemctl start "+service+" && systemctl is-failed "+service)
	m.waitJournal(service, "never stored")

	m.dpkg("--remove", "highlander")
	m.run("sh", "-c", "! systemctl is-active "+timer)
}

func (m *machine) waitJournal(unit, text string) {
	m.t.Helper()
	expect.Eventually(m.t, text+" in the journal of "+unit, func() error {
		said := m.run("journalctl", "--unit", unit)
		return expect.ErrorUnless(strings.Contains(said, text), "it says:\n%s", said)
	})
}
