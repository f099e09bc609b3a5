package packages

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/history"
)

// machine is a container with the Debian of this machine, and systemd as its first process. An overlay file system takes all changes, so
// this machine does not change.
type machine struct {
	t       testing.TB
	podman  *podman
	name    string // of the container
	root    string
	journal string // a directory that outlasts a reboot
	network string // as podman's --network
	system  *harness.Process
}

// newMachine starts a machine in the network of the test.
func newMachine(t testing.TB) *machine {
	t.Helper()
	m := prepareMachine(t, newPodman(t), "machine", "host")
	m.boot()
	return m
}

// prepareMachine makes the files of a machine. Machines that run at the same time must share p, because all instances of
// podman share their locks.
func prepareMachine(t testing.TB, p *podman, name, network string) *machine {
	t.Helper()
	layers := t.TempDir()
	runProgram(t, "mount", "-t", "tmpfs", "tmpfs", layers) // the overlay's upper directory must not be inside the lower one, which is /
	t.Cleanup(func() { runProgram(t, "umount", "--recursive", "--lazy", layers) })
	m := &machine{t: t, podman: p, name: name, root: filepath.Join(layers, "root"), network: network}
	m.journal = filepath.Join(layers, "journal")
	upper, work := filepath.Join(layers, "upper"), filepath.Join(layers, "work")
	runProgram(t, "mkdir", m.root, m.journal, upper, work)
	for _, dir := range []string{"run", "tmp", "root"} { // a device 0,0 in the upper directory hides the lower one, so these directories begin empty
		runProgram(t, "mknod", filepath.Join(upper, dir), "c", "0", "0")
	}
	runProgram(t, "mount", "-t", "overlay", "overlay", "-o", "lowerdir=/,upperdir="+upper+",workdir="+work, m.root)
	runProgram(t, "mkdir", m.hostPath("/run"), m.hostPath("/tmp"), m.hostPath("/root"))
	enabled, err := filepath.Glob(m.hostPath("/etc/systemd/system/*.wants"))
	expect.NoError(t, err)
	runProgram(t, "rm", append([]string{"-rf"}, enabled...)...) // no service of this machine runs in the container
	return m
}

func (m *machine) boot() {
	m.t.Helper()
	// systemd mounts what ProtectSystem= and the like need. sys_nice lets a test read a timer slack.
	m.system = m.podman.start(m.name, "--systemd", "always", "--network", m.network, "--cap-add", "sys_admin,sys_nice",
		"--security-opt", "seccomp=unconfined", "--ulimit", "nofile=16384:16384", // HAProxy needs more than 8,192
		"--volume", m.journal+":/var/log/journal", "--rootfs", m.root, "/lib/systemd/systemd", "--unit=multi-user.target")
	expect.Eventually(m.t, "systemd", func() error {
		if !m.system.Running() {
			m.t.Fatalf("systemd has ended:\n%s", m.system.Output())
		}
		return exec.Command("podman", m.podman.arguments("exec", m.name, "systemctl", "is-active", "multi-user.target")...).Run()
	})
	system := m.system
	m.t.Cleanup(func() {
		if m.t.Failed() && system.Running() {
			m.t.Logf("journal of %s:\n%s", m.name, m.run("journalctl", "--lines", "60"))
		}
	})
}

func (m *machine) hostPath(path string) string { return filepath.Join(m.root, path) }

func (m *machine) run(args ...string) string {
	m.t.Helper()
	return m.podman.run(append([]string{"exec", m.name}, args...)...)
}

func (m *machine) install(version string) {
	m.t.Helper()
	runProgram(m.t, "cp", releaseFile(version, "highlander_%s_amd64.deb"), m.hostPath("/root/highlander.deb"))
	m.dpkg("--install", "/root/highlander.deb")
	if got := m.run("highlander", "--version"); !strings.HasPrefix(got, "highlander "+version+"\n") {
		m.t.Errorf("version %s is installed, and --version says %s", version, got)
	}
}

func (m *machine) dpkg(flag, what string) {
	m.t.Helper()
	m.run("dpkg", "--no-triggers", flag, what) // triggers would index all manual pages of the machine
}

func (m *machine) writeFile(path, text string) {
	m.t.Helper()
	expect.NoError(m.t, os.WriteFile(m.hostPath(path), []byte(text), 0o644))
}

func (m *machine) checkExists(path string, want bool) {
	m.t.Helper()
	if _, err := os.Lstat(m.hostPath(path)); (err == nil) != want {
		m.t.Errorf("%s is there: %v, want %v", path, err == nil, want)
	}
}

// waitVersion waits until a node is ready and runs this version.
func (m *machine) waitVersion(address, version string) {
	m.t.Helper()
	expect.Eventually(m.t, address+" ready with version "+version, func() error {
		if _, err := harness.Get("http://" + address + "/-/ready"); err != nil {
			return err
		}
		if r := harness.Run(m.t, "status", "--url", address, "--output", "json"); !strings.Contains(r.Stdout, `"version": "`+version+`"`) {
			return fmt.Errorf("status %d: %s%s", r.Code, r.Stdout, r.Stderr)
		}
		return nil
	})
}

// The deb is installed, started, reloaded, upgraded, removed and purged. A wrong configuration file fails the reload, and the node goes on.
// An upgrade keeps configuration and samples, and restarts the nodes whose configuration is valid. Nothing deletes samples, not even a purge.
func TestDebInstallUpgradeAndRemove(t *testing.T) {
	harness.OnlyForRelease(t)
	log := &history.Log{}
	lts := harness.NewStorage(t, "lts", log)
	lts.Down()
	m := newMachine(t)
	m.install(first)
	const configFile = "/etc/highlander/highlander.yml"
	m.run("highlander", "config", "check", configFile)
	m.run("man", "--where", "highlander")
	m.checkSharedFiles()
	m.run("bash", "-c", "source /usr/share/bash-completion/completions/highlander && complete -p highlander")
	if got := m.run("stat", "-c", "%U %G %a", "/var/lib/highlander", configFile); got != "highlander highlander 750\nroot highlander 640\n" {
		t.Errorf("owners and modes: %s", got)
	}

	remote := fmt.Sprintf("remote_write: [{name: lts, url: %q}]\n", lts.URL())
	m.writeFile(configFile, remote)
	m.writeFile("/etc/highlander/highlander@b.yml", "web: {listen_address: \":7745\"}\ncluster: {bind_address: \"127.0.0.1:7746\"}\n"+remote)
	m.run("systemctl", "enable", "--now", "highlander", "highlander@b")
	m.waitVersion("127.0.0.1:6745", first)
	m.waitVersion("127.0.0.1:7745", first)
	source := &harness.Source{T: t, Group: "g", Name: "a", URLs: []string{"http://127.0.0.1:6745/api/v1/write"}, Log: log}
	source.Burst(5)

	m.run("rm", "-f", "/bin/kill", "/usr/bin/kill") // as on a system without procps
	m.run("systemctl", "reload", "highlander")
	m.writeFile(configFile, "storage: {when_full: maybe}\n")
	m.run("sh", "-c", "! systemctl reload highlander && systemctl is-active highlander")
	if said := m.run("journalctl", "--unit", "highlander"); !strings.Contains(said, configFile+":1: storage.when_full: expected ") {
		t.Errorf("the journal does not say what is wrong with the file:\n%s", said)
	}
	m.writeFile(configFile, remote)

	m.writeFile("/etc/default/highlander@b", "HIGHLANDER_CLUSTER_MAX_FEATURE_LEVEL=9\n")
	m.install(second)
	m.waitVersion("127.0.0.1:6745", second)
	m.waitVersion("127.0.0.1:7745", first)
	said := m.run("sh", "-c", "/var/lib/dpkg/info/highlander.postinst configure 2>&1")
	if !strings.Contains(said, "expected 10 or more") || !strings.Contains(said, "highlander@b.service still runs the former version") {
		t.Errorf("the package does not say why a node is not restarted:\n%s", said)
	}
	m.run("sh", "-c", "rm /etc/default/highlander@b && systemctl restart highlander@b")
	m.waitVersion("127.0.0.1:6745", second)
	m.waitVersion("127.0.0.1:7745", second)
	if got := m.run("cat", configFile); got != remote {
		t.Errorf("the upgrade changed the configuration:\n%s", got)
	}
	lts.Up()
	lts.WaitTaken(5 * 20) // the samples from before the upgrade

	m.dpkg("--remove", "highlander")
	m.run("sh", "-c", "! systemctl is-active highlander highlander@b")
	m.checkExists("/usr/bin/highlander", false)
	m.checkExists(configFile, true)
	m.dpkg("--purge", "highlander")
	m.checkExists(configFile, false)
	m.checkExists("/var/lib/highlander/wal", true)
}
