package problems_test

import (
	"testing"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/server/problems"
	"github.com/highlander-io/highlander/test/expect"
)

func TestEveryKindHasTraits(t *testing.T) {
	for _, kind := range problems.Kinds() {
		if p := (api.Problem{Kind: kind}); p.Traits().About == 0 || p.Traits().Phrase == "" {
			t.Errorf("%s: expected a row in api's traitsByKind", kind)
		}
	}
}

func TestNameConflictsAreKeptUntilANewLeaderCanFindThem(t *testing.T) {
	for _, kind := range []string{"source_twice", "source_unnamed"} {
		p := api.Problem{Kind: kind}
		expect.Equal(t, kind, p.Traits().FoundAfter, ingest.NameConflictsAfter)
	}
}
