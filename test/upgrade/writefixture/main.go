// Command writefixture writes the files of a new release in test/upgrade/testdata. It keeps those that exist.
package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/upgrade"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: go run ./test/upgrade/writefixture COMMIT")
		os.Exit(2)
	}
	commit := os.Args[1]
	os.Exit(harness.OnStage(func(t *harness.Stage) {
		if isMissing(harness.FixturePath(commit, ".tar.gz")) {
			writeDirectory(t, commit)
		}
		if upgrade.ListsGaps(commit) && isMissing(harness.FixturePath(upgrade.WithGaps(commit), ".tar.gz")) {
			writeDirectoryWithGaps(t, commit)
		}
		if upgrade.StoresColumns(commit) && isMissing(harness.FixturePath(upgrade.WithColumns(commit), ".tar.gz")) {
			writeDirectoryWithColumns(t, commit)
		}
		if upgrade.HasPaths(commit) && isMissing(harness.FixturePath(upgrade.WithPaths(commit), ".tar.gz")) {
			writeDirectoryWithPaths(t, commit)
		}
		if upgrade.HasWitnesses(commit) && isMissing(harness.FixturePath(upgrade.WithWitness(commit), ".tar.gz")) {
			writeDirectoriesWithWitness(t, commit)
		}
		if upgrade.RemembersRules(commit) && isMissing(harness.FixturePath(upgrade.WithTeams(commit), ".tar.gz")) {
			writeDirectoryWithTeams(t, commit)
		}
		if isMissing(harness.FixturePath(commit, ".names")) {
			writeNames(t, commit)
		}
	}))
}

func isMissing(path string) bool {
	_, err := os.Stat(path)
	return err != nil
}

func writeDirectory(t *harness.Stage, commit string) {
	s := upgrade.NewScenario(t, 1)
	s.UseRelease(commit)
	n := s.Nodes[0].Start().WaitReady()
	s.Fill()
	fixture := upgrade.Fixture{Destinations: s.Destinations(), Undelivered: upgrade.DigestOf(s.Undelivered())}
	if upgrade.MarksShrunkDisks(commit) {
		s.ShrinkDisk(n)
	}
	pack(t, n, commit, fixture)
}

func writeDirectoryWithGaps(t *harness.Stage, commit string) {
	s := upgrade.NewScenario(t, 1)
	s.UseRelease(commit)
	n := s.Nodes[0].Start().WaitReady()
	pack(t, n, upgrade.WithGaps(commit), s.FillWithGaps())
}

func writeDirectoryWithColumns(t *harness.Stage, commit string) {
	s := upgrade.NewScenario(t, 1)
	s.UseRelease(commit)
	n := s.Nodes[0].Start().WaitReady()
	pack(t, n, upgrade.WithColumns(commit), s.FillWithColumns())
}

func writeDirectoryWithPaths(t *harness.Stage, commit string) {
	s := upgrade.NewPathScenario(t)
	s.UseRelease(commit)
	n := s.Nodes[0].Start().WaitReady()
	pack(t, n, upgrade.WithPaths(commit), s.FillWithPaths())
}

func writeDirectoriesWithWitness(t *harness.Stage, commit string) {
	s := upgrade.NewWitnessScenario(t, commit)
	s.UseRelease(commit)
	fixture := s.FillWithWitness()
	pack(t, s.Node("n3"), upgrade.WithWitness(commit), fixture)
	archive(t, s.Node("n2"), upgrade.Lagging(commit))
}

func writeDirectoryWithTeams(t *harness.Stage, commit string) {
	s := upgrade.NewTeamScenario(t, 1)
	n := s.Nodes[0]
	n.Program = harness.ReleaseBinary(t, commit)
	pack(t, n.Start().WaitReady(), upgrade.WithTeams(commit), s.MoveTeam())
}

// description is what a fixture's .json has.
type description interface {
	upgrade.Fixture | upgrade.GapFixture | upgrade.PathFixture | upgrade.TeamFixture
}

// pack stops a node, and writes its data directory and the description of that.
func pack[F description](t *harness.Stage, n *harness.Node, name string, fixture F) {
	n.Stop()
	text, err := json.MarshalIndent(fixture, "", "  ")
	expect.NoError(t, err, os.WriteFile(harness.FixturePath(name, ".json"), append(text, '\n'), 0o644))
	archive(t, n, name)
}

// archive writes the data directory of a stopped node.
func archive(t *harness.Stage, n *harness.Node, name string) {
	// A node makes a new loopback key if it has none.
	out, err := exec.Command("tar", "--create", "--gzip", "--sparse", "--file", harness.FixturePath(name, ".tar.gz"),
		"--owner=0", "--group=0", "--numeric-owner", "--exclude", "loopback.key", "--directory", n.Dir, ".").CombinedOutput()
	if err != nil {
		t.Fatalf("tar: %v: %s", err, out)
	}
}

func writeNames(t *harness.Stage, commit string) {
	s, source := upgrade.NewScenario(t, 1), harness.ReleaseSource(t, commit)
	s.UseRelease(commit)
	names := upgrade.ListNames(s, source, commit)
	text := strings.Join(names.Lines(), "\n") + "\n"
	expect.NoError(t, os.WriteFile(harness.FixturePath(commit, ".names"), []byte(text), 0o644))
}
