package rebuild_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/fixture"
	"github.com/highlander-io/highlander/ingest/logscan"
	"github.com/highlander-io/highlander/ingest/rebuild"
	"github.com/highlander-io/highlander/test/expect"
)

func factsOf(log *fixture.Log, now int64) rebuild.Facts {
	state, _ := log.Group(fixture.Group)
	facts := rebuild.FactsOf(&state)
	facts.Clock.Present = time.UnixMilli(now)
	return facts
}

func buildAtOnce(t *testing.T, log *fixture.Log, now int64) *rebuild.Builder {
	memory := new(fill.Memory)
	memory.SetMax(64 << 20)
	b := rebuild.NewBuilder(memory, &decode.Options{}, 1)
	reader := logscan.NewReader(log, log.FSM)
	job := b.Job(fixture.Group, func() rebuild.Facts { return factsOf(log, now) })
	reader.Add(job)
	expect.NoError(t, reader.Wait(t.Context(), job))
	return b
}

func describe(table *fill.Table) (text string) {
	for s := range table.Logged() {
		text += fmt.Sprint(s.Source, "@", s.Time, " ")
	}
	return text
}

func TestOnlyTheCurrentServerMovesTheClock(t *testing.T) {
	log := fixture.NewLog(t)
	log.SwitchOver(fixture.Group, "a")
	log.Append(fixture.Group, 9000, fixture.Series("m", 1000), fixture.Series("n", 9000))
	log.SwitchOver(fixture.Group, "b")
	log.Append(fixture.Group, 9000, fixture.Series("m", 5000), fixture.Series("future", 900_000))

	table := buildAtOnce(t, log, 9000).Table
	clock, _ := table.Clock()
	expect.Equal(t, "series", describe(table), "b@5000 a@9000 ")
	expect.Equal(t, "clock", clock, 5000)
}

func TestPostponedCopyIsKeptApart(t *testing.T) {
	log := fixture.NewLog(t)
	log.SwitchOver(fixture.Group, "a")
	log.Append(fixture.Group, 1000, fixture.Series("up", 1000))
	copied := log.Batches()[0]
	copied.Flags = fsm.FlagPostponed
	copied.Body = fixture.Body(t, fixture.Series("up", 2000))
	log.Propose(copied.Append(nil), 0)

	b := buildAtOnce(t, log, 2000)
	expect.Equal(t, "series", describe(b.Table), "a@1000 ")
	expect.Equal(t, "postponed requests", len(b.Postponed()), 1)
}
