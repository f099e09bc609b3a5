package api_test

import (
	"testing"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
)

func TestOnlyTheCauseDecidesWhatIsMerged(t *testing.T) {
	for name, test := range map[string]struct {
		causes, texts [2]string
		want          int
	}{
		"one cause in different words":       {[2]string{"a", "a"}, [2]string{"is failing", "does not respond"}, 1},
		"different causes in the same words": {[2]string{"a", "b"}, [2]string{"is failing", "is failing"}, 2},
		"a node of 1.12.0 sets no cause":     {[2]string{}, [2]string{"is failing", "is failing"}, 2},
	} {
		var doc api.Document
		for i, to := range []string{"shop", "search"} {
			doc.Destinations = append(doc.Destinations, api.DestinationStatus{Name: to, URL: "http://lts:9009/push"})
			doc.Problems = append(doc.Problems, api.Problem{
				Kind: "destination_down", Subject: to, Cause: test.causes[i], Text: to + " " + test.texts[i], Action: test.texts[i],
			})
		}
		expect.Equal(t, name, len(doc.MergedProblems()), test.want)
	}
}
