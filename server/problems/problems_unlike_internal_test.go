package problems

import (
	"strings"
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/test/expect"
)

func TestNothingIsCalledStoredThatWasDiscardedUnexamined(t *testing.T) {
	group := fsm.GroupID{Name: "prod"}
	l := healthy()
	l.Fills = []ingest.FillStatus{{Group: group, Differ: true, Strangers: []string{"h2"}}}
	l.NameConflicts = []ingest.NameConflict{{Group: group, Unnamed: true, Hosts: []string{"h1", "h2"}}}
	claimsAll := func() bool {
		return strings.Contains(problemsOfKind(l, "source_unnamed")[0].Text, "All samples are stored")
	}
	expect.Equal(t, "the claim without a loss", claimsAll(), true)

	l.CutOff = map[fsm.GroupID]ingest.CutOff{group: {Source: "h2", Samples: 7}}
	expect.Equal(t, "the claim after a cutoff", claimsAll(), false)
	expect.Equal(t, "what is reported", problemsOfKind(l, "standby_withheld")[0].Detail, "7 samples")

	l.CutOff = nil
	l.Groups[0].StandbySamples.Unexamined = map[string]uint64{"not_judged": 7}
	expect.Equal(t, "the claim of the next leader", claimsAll(), false)
}
