package packages

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/history"
)

// The commands of docs/clusters.md bring a single node's backlog back after its disk is lost, and then remove everything.
func TestBackupRestoreAndUninstall(t *testing.T) {
	harness.OnlyForRelease(t)
	harness.Debian(t, "sudo", "sudo")
	log := &history.Log{}
	lts := harness.NewStorage(t, "lts", log)
	lts.Down()
	m := newMachine(t)
	m.install(first)
	m.writeFile("/etc/highlander/highlander.yml", fmt.Sprintf("remote_write: [{name: lts, url: %q}]\n", lts.URL()))
	m.run("systemctl", "enable", "--now", "highlander")
	m.waitVersion("127.0.0.1:6745", first)
	source := &harness.Source{T: t, Group: "g", Name: "a", URLs: []string{"http://127.0.0.1:6745/api/v1/write"}, Log: log}
	source.Burst(5)
	m.shell(commandsOfManual(t, "backup"))

	m.shell("systemctl stop highlander; rm -r /var/lib/highlander/*; systemctl start highlander")
	m.waitVersion("127.0.0.1:6745", first)
	m.shell(commandsOfManual(t, "restore"))
	lts.Up()
	lts.WaitTaken(5 * 20)

	m.shell(`highlander cluster init n1=10.0.0.1; install -D -m 644 -t /etc/highlander-haproxy haproxy.cfg
		systemctl enable --now highlander-haproxy; systemctl reload highlander-haproxy`)
	expect.Equal(t, "HAProxy has no_new_privs", m.hasNoNewPrivileges("highlander-haproxy"), true)
	m.dpkg("--purge", "highlander")
	m.shell(commandsOfManual(t, "uninstall"))
	expect.Equal(t, "what is left", m.shell(`find /etc /var/lib -maxdepth 4 -name 'highlander*'
		getent passwd highlander || true; systemctl list-units --no-legend --state active 'highlander*'`), "")
}

// The limit is that of the whole machine, because with cgroups of version 1 systemd cannot set one inside a container.
func TestNodeFollowsMemoryLimitWithoutRestart(t *testing.T) {
	harness.OnlyForRelease(t)
	m := newMachine(t)
	m.install(first)
	m.run("systemctl", "start", "highlander")
	for _, mib := range []int{1000, 3000} {
		m.podman.run("update", "--memory", fmt.Sprint(mib, "m"), "--memory-swap", "4g", m.name)
		m.waitJournal("highlander", fmt.Sprintf("gomemlimit_bytes=%d ", (mib<<20)*9/10))
	}
}

// The node sets the slack itself, which the unit's restrictions must allow.
func TestNodeHasItsTimerSlackUnderSystemd(t *testing.T) {
	harness.OnlyForRelease(t)
	m := newMachine(t)
	m.install(first)
	m.run("systemctl", "start", "highlander")
	m.waitJournal("highlander", "node started")
	slacks := m.shell(`ls /proc/$(systemctl show -P MainPID highlander)/task | xargs -I% cat /proc/%/timerslack_ns | sort -u`)
	expect.Equal(t, "the timer slack of all threads", slacks, "1000000\n")
}

// checkSharedFiles requires that every user can read the files that the manual tells operators to load.
func (m *machine) checkSharedFiles() {
	m.t.Helper()
	for name, source := range map[string]string{
		"alerts.yml":        "docs/alerts.yml",
		"dashboard.json":    "docs/mixin/dashboards_out/highlander.json",
		"haproxy.cfg":       "scripts/haproxy.cfg",
		"haproxy-query.cfg": "scripts/haproxy-query.cfg",
	} {
		file := "/usr/share/highlander/" + name
		expect.Equal(m.t, "mode of "+file, m.run("stat", "-c", "%a", file), "644\n")
		expect.Equal(m.t, file+" is a copy of "+source, m.run("cat", file) == readSource(source), true)
	}
}

// commandsOfManual returns the block of docs/clusters.md that has this mark.
func commandsOfManual(t *testing.T, mark string) string {
	t.Helper()
	page := string(expect.Value(os.ReadFile(filepath.Join(harness.Root(), "docs", "clusters.md"))))
	_, rest, found := strings.Cut(page, "<!-- test: "+mark+" -->\n```sh\n")
	expect.Equal(t, "the manual has the block "+mark, found, true)
	commands, _, _ := strings.Cut(rest, "```")
	return commands
}
