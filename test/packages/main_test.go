package packages

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/highlander-io/highlander/test/harness"
)

// releasesVariable is the environment variable that names the directory of the built releases. It is set in the process that runs the tests
// in its own namespaces.
const releasesVariable = "HIGHLANDER_TEST_RELEASES"

// Two releases of the present source: the first one is installed, the second one is the upgrade.
var (
	first  = harness.Version()
	second = "99.0.0-rc.1" // a prerelease, whose file names must not contain a tilde
)

func TestMain(m *testing.M) {
	if !harness.TestsForRelease() {
		os.Exit(m.Run())
	}
	dir := os.Getenv(releasesVariable)
	if dir == "" {
		if err := buildReleases(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
	code := 1
	if out, err := exec.Command("ip", "link", "set", "lo", "up").CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "ip link set lo up: %v: %s\n", err, out)
	} else {
		code = m.Run()
	}
	_ = os.RemoveAll(dir)
	os.Exit(code)
}

// buildReleases builds two releases, and starts this program again in namespaces of its own. Building may need the network for Go modules.
func buildReleases() error {
	dir, err := os.MkdirTemp("", "highlander-releases-")
	if err != nil {
		return err
	}
	for _, version := range []string{first, second} {
		cmd := exec.Command("make", "-C", harness.Root(), "release-amd64", "release-chart", "DIST="+filepath.Join(dir, version))
		if version == first {
			cmd.Args = append(cmd.Args, "release-arm64")
		} else {
			cmd.Args = append(cmd.Args, "VERSION=v"+version)
		}
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w\n%s", strings.Join(cmd.Args, " "), err, out)
		}
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	unshare, err := exec.LookPath("unshare")
	if err != nil {
		return err
	}
	args := append([]string{"unshare", "--mount", "--net", "--propagation", "private", self}, os.Args[1:]...)
	return syscall.Exec(unshare, args, append(os.Environ(), releasesVariable+"="+dir, "HIGHLANDER_BINARY="+filepath.Join(dir, first, "highlander-"+first+"-linux-amd64")))
}

// releaseFile returns the path of a release's file. The version replaces %s in the name.
func releaseFile(version, name string) string {
	return filepath.Join(os.Getenv(releasesVariable), version, fmt.Sprintf(name, version))
}

// runProgram runs a program and returns its output. It fails the test if the program fails.
func runProgram(t testing.TB, program string, args ...string) string {
	t.Helper()
	out, err := exec.Command(program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", program, strings.Join(args, " "), err, out)
	}
	return string(out)
}
