package fill_test

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/test/expect"
)

const offsetOfB = 4000

// healthyPair is a table that has seen ten rounds of one pod from servers a and b.
type healthyPair struct {
	*fill.Table
	t *testing.T
}

func newHealthyPair(t *testing.T) healthyPair {
	var memory fill.Memory
	memory.SetMax(64 << 20)
	p := healthyPair{fill.New(&memory, "a", 0), t}
	p.Delay = 5 * time.Second
	t.Cleanup(p.Close)
	for round := int64(1); round <= 10; round++ {
		p.admit(shard(t, "up", 1, round*interval))
		p.admit(shard(t, "temperature", 1, round*interval))
		p.holdRound(round)
	}
	return p
}

func (p healthyPair) admit(body fill.Body) {
	p.Inspect(body)
	expect.Value(p.Admit(body, true))
}

func (p healthyPair) holdRound(round int64) {
	for _, metric := range []string{"up", "temperature"} {
		p.Hold(shard(p.t, metric, 1, round*interval+offsetOfB), "b", &standby.Item{}, 0)
	}
}

// awaitedBeforeRound returns what a's request waits for, if a has skipped the rounds since the tenth.
func (p healthyPair) awaitedBeforeRound(round int64) fill.Awaited {
	p.Inspect(shard(p.t, "temperature", 1, round*interval))
	wait, awaited := p.JudgeWait(fill.Patience{ForScrape: true})
	expect.Equal(p.t, "wait", wait, fill.ForScrape)
	return awaited
}

func TestPauseEndsWhenTheStandbysScrapeArrives(t *testing.T) {
	p := newHealthyPair(t)
	awaited := p.StillAwaited(p.awaitedBeforeRound(12))
	expect.Equal(t, "awaited scrapes", len(awaited), 1)
	p.holdRound(11)
	expect.Equal(t, "awaited scrapes afterwards", len(p.StillAwaited(awaited)), 0)
}

// Both servers are overloaded, and have skipped the same round of the pod. The standby goes on with other targets.
func TestPauseEndsWhenTheStandbyHasPassedTheScrape(t *testing.T) {
	p := newHealthyPair(t)
	holdOtherTarget := func(at int64) {
		labels := []prompb.Label{{Name: "__name__", Value: "up"}, {Name: "instance", Value: "other"}, {Name: "job", Value: "app"}}
		req := prompb.WriteRequest{Timeseries: []prompb.TimeSeries{{Labels: labels, Samples: []prompb.Sample{{Timestamp: at, Value: 1}}}}}
		p.Hold(bodyOf(t, &req, at), "b", &standby.Item{}, 0)
	}
	awaited := p.awaitedBeforeRound(12)
	holdOtherTarget(12*interval + 10_000)
	awaited = p.StillAwaited(awaited)
	expect.Equal(t, "awaited scrapes while a slow scrape may still arrive", len(awaited), 1)
	holdOtherTarget(12*interval + 20_000)
	expect.Equal(t, "awaited scrapes afterwards", len(p.StillAwaited(awaited)), 0)
}

// Only the first of several failed scrapes has stale markers.
func TestNewSourceAwaitsOnlyMarkersThatTheFormerWillSend(t *testing.T) {
	for hasSentMarker, want := range map[bool]fill.Wait{false: fill.ForFormer, true: fill.NoWait} {
		p := newHealthyPair(t)
		admitUnfilled := func(body fill.Body) {
			p.Inspect(body)
			expect.Value(p.Admit(body, false))
		}
		admitUnfilled(shard(t, "up", 0, 11*interval))
		if hasSentMarker {
			admitUnfilled(shard(t, "temperature", math.Float64frombits(value.StaleNaN), 11*interval))
		}
		admitUnfilled(shard(t, "up", 0, 12*interval))
		p.SetCurrent("b")
		p.Inspect(shard(t, "temperature", 1, 13*interval+offsetOfB))
		wait, _ := p.JudgeWait(fill.Patience{Former: "a"})
		expect.Equal(t, "wait", wait, want)
	}
}

// a fails to scrape the pod once. The values of its next scrape wait for b's, and a shard with only a report passes them.
func TestReportDoesNotEndThePauseOfAnotherShard(t *testing.T) {
	const report = "scrape_series_added"
	p := newHealthyPair(t)
	p.admit(shard(t, report, 0, 10*interval))
	p.admit(shard(t, "up", 0, 11*interval))
	p.admit(shard(t, report, 0, 11*interval))
	awaited := p.awaitedBeforeRound(12)
	p.admit(shard(t, report, 0, 12*interval))
	expect.Equal(t, "awaited scrapes", len(p.StillAwaited(awaited)), 1)

	p.holdRound(11)
	expect.Equal(t, "the fills of `up`", admit(p.Table, shard(t, "up", 1, 12*interval)), fmt.Sprint([]int64{11*interval + offsetOfB}))
}
