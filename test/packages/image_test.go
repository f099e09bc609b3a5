package packages

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// imageUser is the user ID with which the container image runs.
const imageUser = 65532

// podman runs Debian's podman, with images and containers in a temporary directory.
type podman struct {
	t    testing.TB
	args []string
}

func newPodman(t testing.TB) *podman {
	t.Helper()
	dir, err := os.MkdirTemp("", "podman") // podman allows 50 characters for --runroot, and t.TempDir has the name of the test in it
	expect.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	p := &podman{t: t, args: []string{"--root", filepath.Join(dir, "root"), "--runroot", filepath.Join(dir, "run"), "--runtime", "runc"}}
	t.Cleanup(p.reset)
	return p
}

// reset removes all containers and images. It can fail at first, because podman cleans up after a stopped container in the background,
// in a directory that the reset removes.
func (p *podman) reset() {
	expect.Eventually(p.t, "a reset of podman", func() error {
		out, err := exec.Command(harness.Debian(p.t, "podman", "podman"), p.arguments("system", "reset", "--force")...).CombinedOutput()
		return expect.ErrorUnless(err == nil, "%v: %s", err, out)
	})
}

func (p *podman) loadImage() *podman {
	p.t.Helper()
	p.run("load", "--input", releaseFile(first, "highlander-%s-image-amd64.tar"))
	return p
}

func (p *podman) arguments(args ...string) []string { return slices.Concat(p.args, args) }

func (p *podman) run(args ...string) string {
	p.t.Helper()
	return runProgram(p.t, harness.Debian(p.t, "podman", "podman"), p.arguments(args...)...)
}

// start starts a container. It ends after twenty minutes at the latest, also if this program is killed.
func (p *podman) start(name string, args ...string) *harness.Process {
	p.t.Helper()
	line := p.arguments("run", "--rm", "--name", name, "--timeout", "1200", "--ulimit", "nofile=1024:1024", "--ulimit", "nproc=1000:1000")
	process := harness.Start(p.t, name, harness.Debian(p.t, "podman", "podman"), append(line, args...)...)
	p.t.Cleanup(func() { p.run("rm", "--force", "--ignore", name) })
	return process
}

// startImage starts the highlander image with as few rights as it needs.
func (p *podman) startImage(name string, options []string, args ...string) *harness.Process {
	p.t.Helper()
	options = append([]string{"--read-only", "--cap-drop", "all", "--security-opt", "no-new-privileges"}, options...)
	return p.start(name, append(append(options, "highlander:"+first), args...)...)
}

// newDataDirectory makes a temporary directory that belongs to the user of the image.
func newDataDirectory(t testing.TB) string {
	t.Helper()
	dir := t.TempDir()
	expect.NoError(t, os.Chown(dir, imageUser, imageUser))
	return dir
}

// The container image runs without root, without capabilities and with a read-only root file system. Its health check passes, its labels
// name version and revision, and it sets Go's memory limit from the container's limit.
func TestImageRunsWithFewRights(t *testing.T) {
	harness.OnlyForRelease(t)
	p := newPodman(t).loadImage()
	var config struct {
		User   string
		Labels map[string]string
	}
	expect.NoError(t, json.Unmarshal([]byte(p.run("image", "inspect", "--format", "{{json .Config}}", "highlander:"+first)), &config))
	if config.User != fmt.Sprintf("%d:%[1]d", imageUser) || config.Labels["org.opencontainers.image.version"] != first || config.Labels["org.opencontainers.image.revision"] == "" {
		t.Errorf("user and labels: %+v", config)
	}

	process := p.startImage("highlander", []string{"--network", "host", "--memory", "300m", "--volume", newDataDirectory(t) + ":/data"})
	expect.Eventually(t, "a healthy container", func() error {
		if !process.Running() {
			t.Fatalf("the container has ended:\n%s", process.Output())
		}
		_, err := harness.Get("http://127.0.0.1:6745/-/healthy")
		return err
	})
	p.run("healthcheck", "run", "highlander")
	p.run("exec", "highlander", "highlander", "status") // as the status and the runbook print their commands
	if limited := `memory limit of the cgroup" gomemlimit_bytes=283115520`; !strings.Contains(process.Output(), limited) {
		t.Errorf("%s is not in\n%s", limited, process.Output())
	}
	p.run("stop", "highlander")
	if code, err := process.WaitExit(expect.Patience); err != nil || code != 0 {
		t.Errorf("stop: status %d, %v", code, err)
	}
}
