package packages

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

func TestBinaryOfTheDebPrintsItsVersionAndPassesAnOutage(t *testing.T) {
	harness.OnlyForRelease(t)
	dir := t.TempDir()
	runProgram(t, "dpkg-deb", "--extract", releaseFile(first, "highlander_%s_amd64.deb"), dir)
	binary := filepath.Join(dir, "usr", "bin", "highlander")
	checkVersion(t, binary, headCommit(t))
	runSmokeTest(t, binary)
}

// The archive contains HEAD, without uncommitted changes.
func TestBinaryOfASourceArchivePrintsItsVersionAndPassesAnOutage(t *testing.T) {
	harness.OnlyForRelease(t)
	source, withoutGit := harness.ReleaseSource(t, "HEAD"), t.TempDir()
	expect.NoError(t, os.Symlink("/bin/false", filepath.Join(withoutGit, "git")))
	runProgram(t, "env", "PATH="+withoutGit+":"+os.Getenv("PATH"), "make", "-C", source, "build")
	binary := filepath.Join(source, "bin", "highlander")
	checkVersion(t, binary, headCommit(t))
	runSmokeTest(t, binary)
}

// Packagers unpack the source within the repository of their build recipes.
func TestSourceArchiveIgnoresASurroundingRepository(t *testing.T) {
	harness.OnlyForRelease(t)
	outer := t.TempDir()
	runProgram(t, "git", "init", outer)
	runProgram(t, "git", "-C", outer, "-c", "user.name=test", "-c", "user.email=test@example.com",
		"commit", "--allow-empty", "--no-gpg-sign", "--message=recipes")
	source := filepath.Join(outer, "highlander")
	expect.NoError(t, os.Rename(harness.ReleaseSource(t, "HEAD"), source))
	binary := filepath.Join(source, "bin", "highlander")
	runProgram(t, "make", "-C", source, "build")
	checkVersion(t, binary, headCommit(t))

	// An archive that was not made by git still has the placeholder.
	const record = "scripts/archived-commit"
	expect.NoError(t, os.WriteFile(filepath.Join(source, record), []byte(readSource(record)), 0o644))
	runProgram(t, "make", "-C", source, "build")
	checkVersion(t, binary, "unknown")
}

func headCommit(t *testing.T) string {
	return strings.TrimSpace(runProgram(t, "git", "-C", harness.Root(), "rev-parse", "HEAD"))
}

// checkVersion allows a suffix such as -dirty after the revision.
func checkVersion(t *testing.T, binary, revision string) {
	t.Helper()
	want := "highlander " + harness.Version() + "\n  revision  " + revision
	if got := runProgram(t, binary, "version"); !strings.HasPrefix(got, want) {
		t.Errorf("highlander version prints\n%s\nwant it to begin with\n%s", got, want)
	}
}

func runSmokeTest(t *testing.T, binary string) {
	t.Helper()
	runProgram(t, "env", "HIGHLANDER_BINARY="+binary, "CGO_ENABLED=0",
		"go", "test", "-C", harness.Root(), "-trimpath", "-count=1", "./test/smoke")
}
