package problems

import (
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/test/expect"
)

func TestOverloadSaysHowFarBehindAGroupIs(t *testing.T) {
	for _, c := range []struct {
		overload     ingest.Overload
		text, detail string
	}{
		{ingest.Overload{Waiting: 3 * time.Minute, IsBackfill: true}, "reach the storage late", "3m behind"},
		{ingest.Overload{Waiting: 2 * time.Minute, SkipsFills: true}, "of a standby", "2m behind; some missed scrapes were not filled"},
		{ingest.Overload{SkipsFills: true}, "too slow to fill all missed scrapes", ""},
	} {
		c.overload.Group = fsm.GroupID{Name: "eu"}
		var found []api.Problem
		findLeaderOverloaded(&Observation{Self: "n1", Observations: ingest.Observations{Overloads: []ingest.Overload{c.overload}}}, func(p api.Problem) { found = append(found, p) })
		expect.Equal(t, "problems", len(found), 1)
		expect.Equal(t, found[0].Text, strings.Contains(found[0].Text, c.text), true)
		expect.Equal(t, "detail", found[0].Detail, c.detail)
	}
}
