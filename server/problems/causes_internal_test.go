package problems

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

// listDropReasons returns the values of the constants named Dropped… in fsm and egress, the reasons that a storage's
// response gives, and one that no build knows.
func listDropReasons(t *testing.T) []string {
	reasons := []string{egress.DroppedOutOfOrder, "duplicate", "of_a_later_version"}
	collect := func(node ast.Node) bool {
		if spec, is := node.(*ast.ValueSpec); is && strings.HasPrefix(spec.Names[0].Name, "Dropped") && len(spec.Values) == 1 {
			if literal, is := spec.Values[0].(*ast.BasicLit); is {
				reasons = append(reasons, expect.Value(strconv.Unquote(literal.Value)))
			}
		}
		return true
	}
	for _, dir := range []string{"../../fsm", "../../egress"} {
		expect.NoError(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			if strings.HasSuffix(path, ".go") {
				ast.Inspect(expect.Value(parser.ParseFile(token.NewFileSet(), path, nil, 0)), collect)
			}
			return err
		}))
	}
	expect.Equal(t, "the constants were found", slices.Contains(reasons, egress.DroppedUnsendable), true)
	return reasons
}

// Whatever the reason of a drop, and however long ago it was, the headline names it while there is no list of gaps. A drop
// that no operator has asked for is also a problem while it goes on.
func TestNoDropIsCalledNoLoss(t *testing.T) {
	for _, reason := range listDropReasons(t) {
		if reason == egress.DroppedTooOld {
			continue // the log holds these; see TestSamplesTooOldWithAHold
		}
		l := healthy()
		l.Drops = DropCounts{}
		dropped := map[string]uint64{}
		for range 20 {
			dropped[reason]++
			l.Now = l.Now.Add(time.Minute)
			l.Drops = l.Drops.Update([]fsm.Destination{{Name: "lts", Dropped: dropped}}, l.Now)
		}
		kinds := []kind{{name: "samples_dropped", find: findSamplesDropped}, {name: "samples_too_old", find: findSamplesTooOld}}
		doc := api.Document{Gaps: api.SummarizeGaps(nil, 1, l.Now)}
		isFiltered := reason == egress.DroppedRelabel || reason == egress.DroppedDisabled
		isAskedFor := isFiltered || reason == egress.DroppedSkipped || reason == fsm.DroppedPurged
		doc.Problems = l.findProblems(kinds)
		expect.Equal(t, reason+" is a problem", len(doc.Problems) == 1, !isAskedFor)
		expect.Equal(t, reason+": "+doc.Summary(), strings.Contains(doc.Summary(), "no gaps"), isAskedFor)
		l.Now = l.Now.Add(time.Hour)
		doc.Problems = l.findProblems(kinds)
		expect.Equal(t, reason+" is a problem an hour later", len(doc.Problems), 0)
	}
}

func TestCausesReachTheStatus(t *testing.T) {
	for name, test := range map[string]struct {
		kind, text, action string
		change             func(*Observation)
	}{
		"a slow disk on the leader": {"disk_slow", "every write waits for it", "transfer-leadership", func(l *Observation) {
			l.SyncTime, l.Members[0].Leader = time.Second, true
		}},
		"a change that waits for a restart": {"disk_short", "running out of space", "Restart n1, so that its new storage.max_bytes", func(l *Observation) {
			l.Disk.NearlyFull, l.AwaitingRestart = true, []string{"storage.max_bytes"}
		}},
		"a name that is not in DNS": {"node_down", "no such host", "Fix the name", func(l *Observation) {
			l.down(2)
			l.Members[2].Failure = "lookup n3: no such host"
		}},
		"a new node with another CA": {"node_down", "certificate refused", "Check cluster.tls", func(l *Observation) {
			l.Members, l.Contacts = l.Members[:2], []cluster.Contact{{Address: "n3", Failure: "certificate refused"}}
		}},
		"one node refuses, and one is down": {"no_majority", "cannot connect to n2", "Also start n3.", func(l *Observation) {
			l.down(1)
			l.down(2)
			l.Members[1].Failure = "unknown handshake version"
		}},
	} {
		l := healthy()
		test.change(l)
		found := l.findProblems(allProblems)
		isWanted := func(p api.Problem) bool {
			return p.Kind == test.kind && strings.Contains(p.Text, test.text) && strings.Contains(p.Action, test.action) &&
				!strings.Contains(p.Action, "cluster recover")
		}
		if !slices.ContainsFunc(found, isWanted) {
			t.Errorf("%s: %+v", name, found)
		}
	}
}
