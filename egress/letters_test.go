package egress_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

const letterRoundTrip = 100 * time.Millisecond

// lettersOf returns a letter for each series and each of n scrapes, which are 15 s apart and begin a week ago.
func lettersOf(n int, series ...string) (letters [][]point) {
	start := time.Now().Add(-7 * 24 * time.Hour).UnixMilli()
	for i := range int64(n) {
		for _, name := range series {
			letters = append(letters, []point{{name, start + i*15_000}})
		}
	}
	return letters
}

// retryLetters stores dead letters, and retries them at a distant storage. It returns the time that this takes, and the
// response of each letter that is left, by its position.
func retryLetters(t *testing.T, c *cluster, s *storage, letters [][]point) (took time.Duration, left map[int]string) {
	t.Helper()
	var all prompb.WriteRequest
	var stored []*fsm.DeadLetter
	for i, points := range letters {
		var own prompb.WriteRequest
		for _, p := range points {
			series := prompb.TimeSeries{Labels: labelsOf(p.series), Samples: []prompb.Sample{{Timestamp: p.t}}}
			own.Timeseries = append(own.Timeseries, series)
		}
		all.Timeseries = append(all.Timeseries, own.Timeseries...)
		stored = append(stored, &fsm.DeadLetter{
			ID: fmt.Sprintf("%06d", i), Destination: "lts", Protocol: wire.V1, Samples: uint64(len(points)),
			Status: 400, Answer: "first refusal", Body: wire.Compress(nil, expect.Value(own.Marshal())),
		})
	}
	c.write("", &all)
	d, index := c.destination("lts"), c.state.Applied()
	for _, l := range stored {
		l.Index = index
		c.operate(l)
	}
	c.operate(&fsm.CursorMove{
		Destination: "lts", From: d.Cursor, To: index,
		Entries: 1, Samples: d.Backlog.Samples, Bytes: d.Backlog.Bytes, DeadLetter: d.Backlog.Samples,
	})
	for _, l := range stored {
		c.operate(&fsm.DeadLetterOp{Op: fsm.OpRetry, ID: l.ID})
	}
	s.latency = letterRoundTrip
	start := time.Now()
	c.lead(c.egress(to("lts")))
	for c.destination("lts").Backlog.Entries > 0 && time.Since(start) < time.Hour {
		time.Sleep(letterRoundTrip)
	}
	took, left = time.Since(start), map[int]string{}
	c.drained(t, "lts")
	for i, l := range stored {
		if now, exists := c.state.DeadLetter(l.ID); exists {
			left[i] = now.Answer
		}
	}
	return took, left
}

func expectRoundTrips(t *testing.T, took time.Duration, most int) {
	t.Helper()
	if n := int(took / letterRoundTrip); n > most {
		t.Errorf("the retry took %d round trips, want at most %d", n, most)
	}
}

// storesTheRest accepts samples in any order. It refuses the bad ones, and stores the others of the same request.
func storesTheRest(isBad func(point) bool) func(*write) answer {
	return func(w *write) answer {
		at := slices.IndexFunc(w.samples, isBad)
		if at < 0 {
			return ok
		}
		text := fmt.Sprint("bad ", w.samples[at])
		w.samples = slices.DeleteFunc(w.samples, isBad)
		return answer{status: 400, body: text, store: true}
	}
}

func TestManyDeadLettersAreRetriedInFewRoundTrips(t *testing.T) {
	run(t, "one series, and a window", func(t *testing.T) {
		c, s := newRig(t, nil)
		took, left := retryLetters(t, c, s, lettersOf(14_000, "a"))
		expect.Equal(t, "letters left", len(left), 0)
		s.check(t, 14_000)
		expectRoundTrips(t, took, 300)
	})
	run(t, "many series, and no window", func(t *testing.T) {
		c, s := newRig(t, likePrometheus)
		took, left := retryLetters(t, c, s, lettersOf(100, names("m", 20)...))
		expect.Equal(t, "letters left", len(left), 0)
		s.check(t, 2000)
		expectRoundTrips(t, took, 120)
	})
	run(t, "one of many series is still refused", func(t *testing.T) {
		c, s := newRig(t, storesTheRest(func(p point) bool { return p.series == "bad" }))
		letters := lettersOf(100, append(names("m", 19), "bad")...)
		took, left := retryLetters(t, c, s, letters)
		expect.Equal(t, "letters left", len(left), 100)
		for i, text := range left {
			expect.Equal(t, "response", text, fmt.Sprint("bad ", letters[i][0]))
		}
		s.check(t, 1900)
		expectRoundTrips(t, took, 150)
	})
	run(t, "the oldest have left the window", func(t *testing.T) {
		c, s := newRig(t, nil)
		letters := lettersOf(2000, "a")
		edge := letters[20][0] // it leaves the window just after it is stored
		s.program(storesTheRest(func(p point) bool { return p.t < edge.t || p == edge && s.stored[p] }))
		took, left := retryLetters(t, c, s, letters)
		expect.Equal(t, "letters left", len(left), 20)
		s.check(t, 1980)
		expectRoundTrips(t, took, 120)
	})
}

func TestRefusedDeadLetterDoesNotHarmItsNeighbours(t *testing.T) {
	for name, respond := range map[string]func(s *storage, isBad func(point) bool) func(*write) answer{
		"a window": func(_ *storage, isBad func(point) bool) func(*write) answer { return storesTheRest(isBad) },
		"no window": func(s *storage, isBad func(point) bool) func(*write) answer {
			return func(w *write) answer { return s.cortex(w, isBad) }
		},
	} {
		run(t, name, func(t *testing.T) {
			c, s := newRig(t, nil)
			letters := lettersOf(200, "a", "b", "c")
			for i := 0; i < len(letters); i += 7 { // two scrapes in one letter
				letters[i] = append(letters[i], point{letters[i][0].series, letters[i][0].t + 1000})
			}
			s.program(respond(s, func(p point) bool { return p == letters[400][0] }))
			_, left := retryLetters(t, c, s, letters)
			expect.Equal(t, "letters left", len(left), 1)
			expect.Equal(t, "the refused one has its new response", left[400] != "" && left[400] != "first refusal", true)
			s.check(t, len(slices.Concat(letters...))-1)
		})
	}
}

func TestRetryOfDeadLettersSurvivesLostResponsesWithoutAWindow(t *testing.T) {
	run(t, "every fifth", func(t *testing.T) {
		c, s := newRig(t, func(w *write) answer {
			a := likePrometheus(w)
			return answer{status: a.status, body: a.body, cut: len(w.storage.writes)%5 == 0}
		})
		_, left := retryLetters(t, c, s, lettersOf(100, "a", "b", "c"))
		expect.Equal(t, "letters left", len(left), 0)
		s.check(t, 300)
	})
}

func TestDeadLettersAreRetriedAtAStorageThatFailsLargeRequests(t *testing.T) {
	for _, status := range []int{413, 429, 500} {
		run(t, fmt.Sprint(status), func(t *testing.T) {
			c, s := newRig(t, func(w *write) answer {
				if len(w.samples) > 5 {
					return answer{status: status}
				}
				return ok
			})
			_, left := retryLetters(t, c, s, lettersOf(50, names("m", 10)...))
			expect.Equal(t, "letters left", len(left), 0)
			s.check(t, 500)
		})
	}
}

// Without newer samples in the storage, a letter that goes too far ahead makes those of other series too old.
func TestRetriedDeadLettersDoNotOvertakeMuchOlderOnes(t *testing.T) {
	run(t, "a storage that accepts only the last hour", func(t *testing.T) {
		var newest int64
		c, s := newRig(t, func(w *write) answer {
			if slices.ContainsFunc(w.samples, func(p point) bool { return p.t < newest-time.Hour.Milliseconds() }) {
				return answer{status: 400, body: "out of bounds"}
			}
			for _, p := range w.samples {
				newest = max(newest, p.t)
			}
			return likePrometheus(w)
		})
		letters := lettersOf(20, "a")
		letters = append(letters, []point{{"b", letters[0][0].t + 2*time.Hour.Milliseconds()}})
		_, left := retryLetters(t, c, s, letters)
		expect.Equal(t, "letters left", len(left), 0)
	})
}

// Prometheus checks a request only against what it had before, and silently drops a sample that is older than one of
// the same request.
func TestOutOfOrderDeadLetterIsNotHiddenInARequestWithOthers(t *testing.T) {
	run(t, "the same time twice", func(t *testing.T) {
		c, s := newRig(t, func(w *write) answer {
			if len(w.samples) > 1 && w.samples[0] == w.samples[1] {
				t.Errorf("one request has %v", w.samples)
			}
			return ok
		})
		retryLetters(t, c, s, slices.Concat(lettersOf(1, "a"), lettersOf(1, "a")))
		expect.Equal(t, "requests", s.requests(), 2)
	})
}
