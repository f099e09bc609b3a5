package tracker

import (
	"math"
	"slices"
	"testing"
	"time"
)

var begin = time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC)

func TestIntervalEstimate(t *testing.T) {
	const ms, second, minute = time.Millisecond, time.Second, time.Minute
	type gaps struct {
		gap time.Duration
		n   int
	}
	for name, tt := range map[string]struct {
		gaps        []gaps
		least, most time.Duration // that the interval may be
	}{
		"steady":                         {[]gaps{{15 * second, 10}}, 15 * second, 15 * second},
		"unknown within a burst":         {[]gaps{{ms, 20}}, 0, 0},
		"known after a gap":              {[]gaps{{ms, 20}, {minute, 1}}, minute, minute},
		"many small gaps become it":      {[]gaps{{10 * ms, 2000}}, 9 * ms, 11 * ms},
		"bursts once a minute":           {slices.Repeat([]gaps{{10 * ms, 10}, {minute, 1}}, 10), 59 * second, 61 * second},
		"a late part of the first burst": {[]gaps{{0, 1}, {5 * second, 1}, {55 * second, 1}, {5 * second, 1}}, 25 * second, minute},
		"five minutes after an outage":   {[]gaps{{second, 60}, {time.Hour, 1}, {second, 5 * 60}}, second, 7500 * ms},
		"after twenty seconds of rest":   {[]gaps{{second, 60}, {20 * second, 1}}, second, 7500 * ms},
		"a new, much longer interval":    {[]gaps{{second, 300}, {5 * minute, 8}}, 4 * minute, 5 * minute},
		"a clock that was set back":      {[]gaps{{second, 10}, {-9 * second, 1}, {10 * second, 1}}, second, second},
	} {
		var p intervalEstimate
		now := begin
		for _, g := range tt.gaps {
			for range g.n {
				now = now.Add(g.gap)
				p.noteRequest(now)
			}
		}
		if p.interval < tt.least || p.interval > tt.most {
			t.Errorf("%s: %v, want %v to %v", name, p.interval, tt.least, tt.most)
		}
	}
}

func TestOnePauseLengthensTheIntervalUpToARound(t *testing.T) {
	var p intervalEstimate
	now := begin
	for _, gap := range slices.Concat(slices.Repeat([]time.Duration{time.Second}, 20), []time.Duration{42 * time.Second, time.Second}) {
		now = now.Add(gap)
		p.noteRequest(now)
	}
	if timeout := 2 * p.usual(time.Minute); timeout < 47*time.Second {
		t.Errorf("with scrapes of a minute, the next pause counts as a silence after %v", timeout)
	}
	if usual := p.usual(time.Second); usual != p.interval {
		t.Errorf("with scrapes of a second, an outage has made the interval %v, not %v", usual, p.interval)
	}
}

func TestRateEstimate(t *testing.T) {
	var f rateEstimate
	now := begin
	for range 30 { // 1000 bytes a second, two samples for each ten bytes
		if now.Sub(begin) < paceKnown && !math.IsNaN(f.samplesPerSecond(now)) {
			t.Errorf("a rate after %v", now.Sub(begin))
		}
		f.addBytes(now, 1000)
		f.noteSamplesPerByte(200, 1000, time.Time{})
		f.noteSamplesPerByte(0, 100, time.Time{}) // metadata alone
		f.noteSamplesPerByte(10, 0, time.Time{})
		now = now.Add(time.Second)
	}
	if rate := f.samplesPerSecond(now); !(rate >= 190 && rate <= 210) {
		t.Errorf("rate %v, want about 200", rate)
	}
	if rate := f.samplesPerSecond(now.Add(10 * time.Minute)); !(rate <= 1) {
		t.Errorf("rate %v ten minutes after the last request", rate)
	}
}

func TestRateIsRightForBodiesOfDifferentSizes(t *testing.T) {
	var f rateEstimate
	now := begin
	for range 60 { // 1010 samples a second, of which ten are in a body that compresses badly
		for _, body := range []struct{ samples, bytes int }{{1000, 10_000}, {10, 1000}} {
			f.addBytes(now, body.bytes)
			f.noteSamplesPerByte(uint64(body.samples), body.bytes, now)
			now = now.Add(time.Second / 2)
		}
	}
	if rate := f.samplesPerSecond(now); !(rate >= 990 && rate <= 1030) {
		t.Errorf("rate %v, want about 1010", rate)
	}
}

func TestRateForgetsTheBodiesOfCatchingUp(t *testing.T) {
	var f rateEstimate
	f.addBytes(begin, 100_000)
	f.noteSamplesPerByte(50_000, 100_000, begin)
	now := begin.Add(time.Second)
	f.restart(now)
	for range 30 {
		f.addBytes(now, 1000)
		f.noteSamplesPerByte(200, 1000, now)
		f.noteSamplesPerByte(50_000, 100_000, begin) // a table of fills reads the old body again
		now = now.Add(time.Second)
	}
	if rate := f.samplesPerSecond(now); !(rate >= 190 && rate <= 210) {
		t.Errorf("rate %v, want about 200", rate)
	}
}

// A source that catches up is told apart from one that stays behind.
func TestCatchingUpDiffersFromLagging(t *testing.T) {
	for name, tt := range map[string]struct {
		seconds int
		lag     func(second int) int // of the newest sample, in seconds
		fallen  bool                 // within the last 15 s
	}{
		"keeps up":              {120, func(int) int { return 1 }, false},
		"two minutes behind":    {120, func(int) int { return 120 }, false},
		"behind, in steps":      {120, func(s int) int { return 60 + s%5 }, false},
		"falls behind":          {120, func(s int) int { return s }, false},
		"replays fast":          {20, func(s int) int { return 3600 - 60*s }, true},
		"replays slowly":        {60, func(s int) int { return 3600 - s/4 }, true},
		"has replayed long ago": {120, func(s int) int { return max(1, 3600-120*s) }, false},
	} {
		var m recentMin
		fallen := -15
		for s := range tt.seconds {
			if m.noteValue(int64(tt.lag(s))*1000, begin.Add(time.Duration(s)*time.Second), 7500*time.Millisecond); m.isBelowLastPeriod(gainSlack) {
				fallen = s
			}
		}
		if got := tt.seconds-1-fallen < 15; got != tt.fallen {
			t.Errorf("%s: fallen after %d of %d seconds, want %v", name, fallen, tt.seconds, tt.fallen)
		}
	}
	var m recentMin
	m.noteValue(1, begin, 2*time.Minute)
	m.noteValue(3, begin.Add(59*time.Second), 2*time.Minute)
	if m.noteValue(2, begin.Add(time.Minute), 15*time.Second); m.before != 1 {
		t.Errorf("before a shorter period: %d, want 1", m.before)
	}
}
