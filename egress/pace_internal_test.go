package egress

import (
	"testing"
	"testing/synctest"
	"time"
)

// send notes a stretch that takes a moment. behind: it is full, and was ready when the destination had answered.
func (p *pace) send(behind bool, samplesPerSecond func(requests int) uint64) {
	idle := time.Now()
	next := &stretch{limits: p.get(), full: behind, built: idle, samples: samplesPerSecond(p.get().requests)}
	p.noteStretch(next, idle)
	time.Sleep(time.Second)
}

// While a destination is behind, requests become larger, and then more of them run side by side. They become smaller when the destination
// answers that it is too much. Each letter is the result of one request: b for behind, c for keeping up, t for a 429, l for too large.
func TestRequestsGrowWhileDestinationIsBehind(t *testing.T) { synctest.Test(t, testPace) }

func testPace(t *testing.T) {
	for _, tt := range []struct {
		events string
		want   limits
	}{
		{"", limits{10_000, 1}},
		{"b", limits{20_000, 1}},
		{"bbb", limits{50_000, 1}},
		{"bbbbbb", limits{50_000, 1}},
		{"bbbbbbb", limits{50_000, 2}},
		{"bbbbbbbbbbbbbbbbbbbbbb", limits{50_000, 12}},
		{"bbbbbbbbbbbbc", limits{50_000, 2}},
		{"bbbbbbbbbbbbcc", limits{50_000, 1}},
		{"bt", limits{10_000, 1}},
		{"btb", limits{20_000, 1}},
		{"bbl", limits{10_000, 1}},
		{"bblbbbb", limits{10_000, 2}},
		{"tttttttttttttttttttt", limits{samplesSmall, 1}},
	} {
		p := newPace(Queue{MaxSamplesPerSend: 50_000, MaxShards: 12})
		for _, event := range tt.events {
			switch event {
			case 'b':
				p.send(true, func(requests int) uint64 { return 1000 * uint64(requests) })
			case 'c':
				p.send(false, func(int) uint64 { return 1 })
			case 't':
				p.halveRequests(uint64(p.get().samples))
			case 'l':
				p.halveLargestRequest(20_000, 0)
			}
		}
		if got := p.get(); got != tt.want {
			t.Errorf("%q: %+v, want %+v", tt.events, got, tt.want)
		}
	}
	if p := newPace(Queue{MaxSamplesPerSend: 500, MaxShards: 4}); p.get() != (limits{500, 1}) {
		t.Errorf("begins with %+v", p.get())
	}
}

// A distant destination answers two requests side by side in the same time as one with all samples. Then there is only one request at a
// time.
func TestPaceDividesOnlyIfItIsFaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPace(Queue{MaxSamplesPerSend: samplesFirst, MaxShards: 16})
		divided := 0
		for range trialPause + 4*trialStretches + 1 {
			p.send(true, func(int) uint64 { return 1000 })
			if n := p.get().requests; n > 2 {
				t.Fatalf("%d requests side by side", n)
			} else if n == 2 {
				divided++
			}
		}
		if divided < 2*trialStretches || divided > 2*trialStretches+2 {
			t.Errorf("%d stretches were divided, want two trials of %d", divided, trialStretches)
		}
	})
}
