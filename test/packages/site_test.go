package packages

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// The test itself is on the site's network too, with the storage and the scrape target.
const (
	bridge         = "site"
	testHost       = "10.0.0.254"
	storageAddress = testHost + ":9090"
	targetAddress  = testHost + ":9100"
)

// siteMachine is a machine with a network namespace of its own. Its node and its link at the bridge have its name.
type siteMachine struct {
	*machine
	address string
}

// startSite starts a storage and a scrape target, and machines at 10.0.0.1, 10.0.0.2, … with the package installed.
func startSite(t *testing.T, count int) (machines []*siteMachine) {
	t.Helper()
	runProgram(t, "ip", "link", "add", bridge, "up", "type", "bridge")
	t.Cleanup(func() { runProgram(t, "ip", "link", "delete", bridge) })
	runProgram(t, "ip", "address", "add", testHost+"/24", "dev", bridge)

	harness.StartServer(t, "storage", "http://"+storageAddress+"/-/ready", nil, harness.Debian(t, "prometheus", "prometheus"),
		"--config.file="+os.DevNull, "--storage.tsdb.path="+t.TempDir(), "--web.listen-address="+storageAddress,
		"--web.enable-remote-write-receiver")
	target := &http.Server{Handler: harness.StartExporter(t, 1), ReadHeaderTimeout: time.Minute}
	listener := expect.Value(net.Listen("tcp", targetAddress))
	go func() { _ = target.Serve(listener) }() // it returns after Close
	t.Cleanup(func() { target.Close() })

	podman := newPodman(t)
	for i := 1; i <= count; i++ {
		name, address := fmt.Sprint("n", i), fmt.Sprint("10.0.0.", i)
		m := &siteMachine{prepareMachine(t, podman, name, "ns:"+connectNamespace(t, name, address)), address}
		m.boot()
		m.install(first)
		machines = append(machines, m)
	}
	return machines
}

// connectNamespace makes a network namespace with a link to the bridge, and returns the file that keeps it alive.
func connectNamespace(t *testing.T, link, address string) (file string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "net")
	expect.NoError(t, os.WriteFile(file, nil, 0o600))
	runProgram(t, "unshare", "--net="+file, "ip", "link", "set", "lo", "up")
	t.Cleanup(func() { runProgram(t, "umount", "--lazy", file) })
	runProgram(t, "ip", "link", "add", link, "up", "master", bridge, "type", "veth", "peer", "name", "eth0", "netns", file)
	runProgram(t, "nsenter", "--net="+file, "sh", "-c", "ip address add "+address+"/24 dev eth0 && ip link set eth0 up")
	return file
}

// shell runs a command line in root's home directory.
func (m *machine) shell(line string) string {
	m.t.Helper()
	return m.run("sh", "-ec", "cd /root\n"+line)
}

func (m *siteMachine) reboot() {
	m.t.Helper()
	m.run("systemd-run", "--on-active=1", "--timer-property=AccuracySec=1ms", "systemctl", "reboot") // after this command has returned
	m.awaitOff()
	m.boot()
}

// powerOff cuts the link first, so that no connection is closed in an orderly way.
func (m *siteMachine) powerOff() {
	m.t.Helper()
	runProgram(m.t, "ip", "link", "set", m.name, "down")
	m.podman.run("kill", "--signal", "KILL", m.name)
	m.awaitOff()
}

func (m *siteMachine) powerOn() {
	m.t.Helper()
	runProgram(m.t, "ip", "link", "set", m.name, "up")
	m.boot()
}

func (m *siteMachine) awaitOff() {
	m.t.Helper()
	expect.Value(m.system.WaitExit(5 * time.Minute))
	m.podman.run("rm", "--force", "--ignore", m.name)
}

// workstation is the operator's shell. Its scp is the real one, but reaches the machines through podman instead of sshd.
type workstation struct {
	t        *testing.T
	dir, bin string
}

func newWorkstation(t *testing.T, machines []*siteMachine) *workstation {
	t.Helper()
	w := &workstation{t: t, dir: t.TempDir(), bin: t.TempDir()}
	ssh := "#!/bin/bash\ncase ${@: -2:1} in\n" // scp's last two arguments are the host and the command
	for _, m := range machines {
		command := strings.Join(m.podman.arguments("exec", "--interactive", "--workdir", "/root", m.name), " ")
		ssh += fmt.Sprintf("%s) exec podman %s sh -c \"${@: -1}\" ;;\n", m.address, command)
	}
	ssh += "esac\nexit 255\n"
	scp := fmt.Sprintf("#!/bin/sh\nexec %s -O -S %s/ssh \"$@\"\n", harness.Debian(t, "scp", "openssh-client"), w.bin)
	expect.NoError(t,
		os.WriteFile(filepath.Join(w.bin, "ssh"), []byte(ssh), 0o700),
		os.WriteFile(filepath.Join(w.bin, "scp"), []byte(scp), 0o700),
		os.Symlink(harness.Binary(t), filepath.Join(w.bin, "highlander")))
	return w
}

func (w *workstation) try(line string) (string, error) {
	command := exec.Command("sh", "-ec", line)
	command.Dir, command.Env = w.dir, append(os.Environ(), "PATH="+w.bin+":"+os.Getenv("PATH"))
	output, err := command.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", line, err, output)
	}
	return string(output), err
}

func (w *workstation) shell(line string) string {
	w.t.Helper()
	output, err := w.try(line)
	expect.NoError(w.t, err)
	return output
}
