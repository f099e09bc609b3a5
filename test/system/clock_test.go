package system

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

func TestLeaderWhoseClockStepsIsNamed(t *testing.T) {
	harness.OnlyForRelease(t)
	r, dir := harness.NewRig(t, 3), t.TempDir()
	for _, n := range r.Nodes {
		n.Seams = []string{"clock=" + filepath.Join(dir, n.ID)}
	}
	r.Start().Pair()
	leader := r.Leader()
	for _, step := range [][2]string{{"3600", "ahead of"}, {"-3600", "behind"}} {
		next := filepath.Join(dir, "next")
		expect.NoError(t, os.WriteFile(next, []byte(step[0]), 0o644), os.Rename(next, filepath.Join(dir, leader.ID)))
		want := "The clock of " + leader.ID + " is " + step[1] + " the sources' clocks by 60m"
		r.WaitStatus(want, func(s harness.Status) error {
			return expect.ErrorUnless(len(s.Problems) == 1 && strings.HasPrefix(s.Problems[0].Text, want), "%+v", s.Problems)
		})
	}
	r.StopSources()
}
