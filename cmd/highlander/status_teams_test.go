package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
)

func TestOneCauseAtThirtyDestinationsIsOneProblem(t *testing.T) {
	var doc api.Document
	add := func(kind, subject, sentence string) {
		cause := "a"
		if strings.HasSuffix(sentence, "403") {
			cause = "b"
		}
		doc.Problems = append(doc.Problems,
			api.Problem{Kind: kind, Subject: subject, Cause: cause, Text: sentence, Since: testNow, Action: "Fix it."})
	}
	for i := range 30 {
		name := fmt.Sprintf("team-%c%c", 'a'+i/26, 'a'+i%26)
		doc.Destinations = append(doc.Destinations, api.DestinationStatus{Name: name, State: "retrying", URL: "http://lts:9009/push"})
		doc.Verifications = append(doc.Verifications, api.Verification{
			Destination: name, Proven: api.Period{From: testNow.Add(-9 * time.Hour), To: testNow.Add(-3 * time.Hour)},
		})
		add("destination_down", name, fmt.Sprintf("%s is failing: read tcp 10.0.0.1:%d: connection reset", name, 40000+i))
		for _, node := range []string{"n1", "n3"} {
			add("node_cannot_deliver", name+" on "+node, node+" could not deliver to "+name)
		}
	}
	doc.Destinations = append(doc.Destinations, api.DestinationStatus{Name: "other", URL: "http://other/push"})
	add("destination_down", "other", "other is failing: read tcp 10.0.0.1:40000: connection reset")
	add("destination_blocked", "team-aa", "team-aa refuses all writes: status 401")
	add("destination_blocked", "team-ab", "team-ab refuses all writes: status 403")
	add("node_down", "n2", "n2 is down")
	a := newFakeAdmin(t)
	a.answers["GET /v1/status"] = doc
	_, out, _ := a.do("status")
	for _, want := range []string{
		"7 problems", "lts:9009 (30 destinations) is failing", "n3 could not deliver to lts:9009 (30 destinations)",
		"team-ad and 26 more", "other is failing", "status 401", "status 403", "n2 is down", "VERIFIED", "3h ago", "21 more destinations",
	} {
		expect.Equal(t, want+" in\n"+out, strings.Contains(out, want), true)
	}
	expect.Equal(t, "fits on a screen:\n"+out, strings.Count(out, "\n") <= 50, true)
	_, out, _ = a.do("status", "--output", "json")
	expect.Equal(t, "problems in JSON", strings.Count(out, `"destination_down"`), 31)
}
