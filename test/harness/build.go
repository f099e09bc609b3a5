package harness

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

// Root returns the directory of the repository. The program must have been started in it or below it, as `go test` does.
var Root = sync.OnceValue(func() string {
	dir, err := os.Getwd()
	if err != nil {
		panic(err)
	}
	for ; dir != "/"; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "cmd", "highlander")); err == nil {
			return dir
		}
	}
	panic("this program must be started in highlander's repository")
})

var build = sync.OnceValues(func() (string, error) {
	if path := os.Getenv("HIGHLANDER_BINARY"); path != "" {
		return filepath.Abs(path)
	}
	return compile("highlander")
})

var buildSeams = sync.OnceValues(func() (string, error) { return compile("highlander-seams", "-tags", "seams") })

func compile(name string, flags ...string) (string, error) {
	dir, err := os.MkdirTemp("", "highlander-build-")
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, name)
	cmd := exec.Command("go", append(append([]string{"build", "-o", path}, flags...), "./cmd/highlander")...)
	cmd.Dir = Root()
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", errors.Join(fmt.Errorf("build %s: %w\n%s", name, err, out), os.RemoveAll(dir))
	}
	built.Store(dir, true)
	return path, nil
}

var built sync.Map // directories of the binaries that compile has built; Main removes them

// Binary returns the path of the highlander binary. HIGHLANDER_BINARY names it; otherwise it is built once in each test process.
func Binary(t testing.TB) string {
	t.Helper()
	return pathOf(t, build)
}

// SeamsBinary returns the path of a binary that is built for tests. An environment variable changes its behaviour: server/seams.go says
// how.
func SeamsBinary(t testing.TB) string {
	t.Helper()
	return pathOf(t, buildSeams)
}

// TestsForRelease says whether the tests run before a release: `make test-release` sets HIGHLANDER_RELEASE.
func TestsForRelease() bool { return os.Getenv("HIGHLANDER_RELEASE") != "" }

// OnlyForRelease skips a test unless the tests run before a release.
func OnlyForRelease(t testing.TB) {
	t.Helper()
	if !TestsForRelease() {
		t.Skip("runs before a release: set HIGHLANDER_RELEASE=1")
	}
}

func pathOf(t testing.TB, build func() (string, error)) string {
	t.Helper()
	path, err := build()
	expect.NoError(t, err)
	return path
}

// Main runs the tests of a package, and then removes the binaries that they have built.
func Main(m *testing.M) int {
	code := m.Run()
	built.Range(func(dir, _ any) bool {
		_ = os.RemoveAll(dir.(string))
		return true
	})
	return code
}

// Debian returns the path of a program that a Debian package installs. Without it the test ends, see expect.Missing.
func Debian(t testing.TB, program, pkg string) string {
	t.Helper()
	for _, dir := range []string{"", "/usr/sbin/", "/usr/local/bin/"} {
		if path, err := exec.LookPath(dir + program); err == nil {
			return path
		}
	}
	expect.Missing(t, "%s is not installed: run `make deps` as root, or apt-get install %s", program, pkg)
	return ""
}
