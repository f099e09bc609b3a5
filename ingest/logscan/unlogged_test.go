package logscan_test

import (
	"fmt"
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/fixture"
	"github.com/highlander-io/highlander/ingest/logscan"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/test/expect"
)

func TestOnlyTheServersOwnSampleAtThatTimeCounts(t *testing.T) {
	l := fixture.NewLeader(t)
	l.SwitchOver(fixture.Group, fsm.JoinPath("b", "n1"))
	l.Append(fixture.Group, 9, fixture.Series("m", 1), fixture.Series("m", 5), fixture.Series("other", 2))
	l.SwitchOver(fixture.Group, "a")
	l.Append(fixture.Group, 9, fixture.Series("m", 3))

	source := standby.Source{Group: fixture.Group, Name: fsm.JoinPath("b", "n2")}
	for _, times := range [][2]int64{{1, 2}, {2, 3}, {1, 5}} {
		rq := l.Request(source.Name, fixture.Series("m", times[0]), fixture.Series("m", times[1]))
		expect.NoError(t, l.Merger.Buffer(t.Context(), rq))
	}
	found := expect.Value(l.Unlogged.Find(t.Context(), source, l.Standbys.List(source), logscan.All))
	var kept []uint64
	for _, item := range found.Items {
		expect.NoError(t, l.Unlogged.Read(source, item, func(rq *decode.Request) error {
			samples, _ := found.KeepOnly(rq, item)
			kept = append(kept, samples)
			return nil
		}))
	}
	expect.Equal(t, "samples that are left of each request", fmt.Sprint(kept), "[1 1 0]")
}
