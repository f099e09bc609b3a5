package problems_test

import (
	"testing"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/server/problems"
)

func TestEveryKindHasTraits(t *testing.T) {
	for _, kind := range problems.Kinds() {
		if p := (api.Problem{Kind: kind}); p.Traits().About == 0 || p.Traits().Phrase == "" {
			t.Errorf("%s: expected a row in api's traitsByKind", kind)
		}
	}
}
