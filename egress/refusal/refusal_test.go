package refusal_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/refusal"
	"github.com/highlander-io/highlander/test/expect"
)

// storage is a fake storage. It refuses a whole request for one bad sample, as Prometheus does, or stores the good samples of a refused
// request, as Mimir does. It refuses samples that are older than the newest of their series, and others for a reason that the test sets.
type storage struct {
	refuses    func(refusal.Record) client.Reason
	delivered  func(refusal.Record) bool // before
	older      client.Reason             // what it says of samples that are older than the newest; OutOfOrder if empty
	partial    bool
	namesFirst bool           // the answer is about the first bad sample; otherwise bad labels come before bad times
	most       int            // records at once; zero: any
	above      client.Outcome // of requests with more records than most; TooLarge if zero
	fails      int            // the number of the request that ends with an error; zero: none

	records  []refusal.Record
	mu       sync.Mutex
	newest   map[uint64]int64
	taken    map[int32]bool
	requests int
}

var errSend = errors.New("stopped")

func (s *storage) Send(_ context.Context, part []int32) (client.Answer, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.requests++; s.requests == s.fails {
		return client.Answer{}, errSend
	}
	if !slices.IsSorted(part) || len(part) == 0 {
		return client.Answer{}, fmt.Errorf("sent %v", part)
	}
	answer := client.Answer{}
	if s.most > 0 && len(part) > s.most {
		answer.Outcome = cmp.Or(s.above, client.TooLarge)
		return answer, nil
	}
	newest, good := map[uint64]int64{}, []int32(nil)
	for _, i := range part {
		r := s.records[i]
		reason := s.refuses(r)
		if reason == "" && r.Newest < max(newest[r.Series], s.newest[r.Series]) {
			reason = s.older
		}
		if reason == "" {
			good = append(good, i)
			newest[r.Series] = r.Newest
		} else if answer.Reason == "" || reason == client.Other && !s.namesFirst {
			answer.Outcome, answer.Reason = client.Refused, reason
		}
	}
	answer.Partial = s.partial && answer.Outcome == client.Refused
	if answer.Reason == "" || s.partial {
		maps.Copy(s.newest, newest)
		for _, i := range good {
			s.taken[i] = true
		}
	}
	return answer, nil
}

// scrapes returns records of this number of series, in batches with one timestamp each. The series belong to two jobs.
func scrapes(series, batches int) (list []refusal.Record) {
	for b := range batches {
		for i := range series {
			list = append(list, refusal.Record{Series: hash(i + 1), Job: int32(2 * i / series), Batch: int32(b), Samples: 1, Newest: int64(b + 1)})
		}
	}
	return list
}

func hash(place int) uint64 { return uint64(place) * 0x9e3779b97f4a7c15 }

// place returns the number of a record's series, beginning with 1.
func place(r refusal.Record) uint64 {
	const inverse = 0xf1de83e19937733d // of 0x9e3779b97f4a7c15, modulo 2^64
	return r.Series * inverse
}

// find sends all records and takes apart what is refused. It checks that each record is taken or refused (REF-1). It returns how many are
// refused, and how many of these the storage would have taken.
func (s *storage) find(t *testing.T, records []refusal.Record, budget int) (refused, wrongly int) {
	t.Helper()
	s.records, s.newest, s.taken = records, map[uint64]int64{}, map[int32]bool{}
	if s.older == "" {
		s.older = client.OutOfOrder
	}
	whole := make([]int32, len(records))
	for i, r := range records {
		whole[i] = int32(i)
		if s.delivered != nil && s.delivered(r) {
			s.newest[r.Series] = max(s.newest[r.Series], r.Newest)
		}
	}
	before := maps.Clone(s.newest)
	answer, err := s.Send(t.Context(), whole)
	if err != nil || answer.Outcome == client.Delivered {
		return 0, 0
	}
	search := refusal.Search{Records: records, Send: s.Send, Budget: budget}
	if first, last := search.Halve(whole); !slices.Equal(slices.Sorted(slices.Values(slices.Concat(first, last))), whole) {
		t.Errorf("halves of %d and %d records", len(first), len(last))
	}
	parts, err := search.Find(t.Context(), refusal.Part{Records: whole, Answer: answer})
	if s.fails > 0 {
		if failed := s.requests >= s.fails; failed != errors.Is(err, errSend) {
			t.Errorf("request %d of %d fails: %v", s.fails, s.requests, err)
		}
		return 0, 0
	}
	expect.NoError(t, err)
	reasons := map[int32]client.Reason{}
	for _, p := range parts {
		for _, i := range p.Records {
			if reasons[i] != "" || s.taken[i] && p.Answer.Reason == client.Other {
				t.Errorf("record %d is refused twice, or was taken", i)
			}
			reasons[i] = p.Answer.Reason
		}
	}
	for i, r := range records {
		good := s.refuses(r) == "" && r.Newest >= before[r.Series]
		_, known := reasons[int32(i)]
		switch taken := s.taken[int32(i)]; {
		case !taken && !known && (good || !s.partial):
			t.Fatalf("record %+v is neither taken nor refused", r)
		case !taken && good:
			wrongly++
		}
	}
	return len(reasons), wrongly
}

func TestSearchFindsRefusedSamples(t *testing.T) {
	bad := func(is func(refusal.Record) bool) func(refusal.Record) client.Reason {
		return func(r refusal.Record) client.Reason {
			if is(r) {
				return client.Other
			}
			return ""
		}
	}
	none := bad(func(refusal.Record) bool { return false })
	is := func(n uint64) func(refusal.Record) client.Reason {
		return bad(func(r refusal.Record) bool { return place(r) == n })
	}
	olderThan := func(oldest int64) func(refusal.Record) client.Reason {
		return func(r refusal.Record) client.Reason {
			if r.Newest < oldest {
				return client.TooOld
			}
			return ""
		}
	}
	byRanges := func(r refusal.Record) bool { return r.Batch < int32(r.Series>>62)*7 }
	var groups []refusal.Record // every second batch is of one group, and each series of that one is a job
	for i := range 10_000 {
		r := refusal.Record{Series: hash(i + 1), Batch: int32(i / 100), Job: int32(i), Samples: 1, Newest: 1}
		if r.Batch%2 == 0 {
			r.Group, r.Job = r.Batch+1, r.Batch*100
		}
		groups = append(groups, r)
	}
	future := scrapes(500, 1)
	future[77].Newest = 1 << 40
	const any = -1
	for _, tt := range []struct {
		name     string
		records  []refusal.Record
		storage  *storage
		budget   int
		refused  int
		wrongly  int // at most
		requests int // at most
	}{
		{"one of 10,000", scrapes(10_000, 1), &storage{refuses: is(1234)}, 4096, 1, 0, 60},
		{"one in five batches", scrapes(2000, 5), &storage{refuses: is(1234)}, 4096, 5, 0, 60},
		{"the last 300 of 2,300", scrapes(2300, 1), &storage{refuses: bad(func(r refusal.Record) bool { return place(r) > 2000 })}, 4096, 300, 0, 650},
		{"one series of each target", scrapes(2000, 1), &storage{refuses: bad(func(r refusal.Record) bool { return place(r)%25 == 1 })}, 4096, 80, 0, 1800},
		{"one sample of one series", scrapes(50, 10), &storage{refuses: bad(func(r refusal.Record) bool { return place(r) == 7 && r.Newest == 4 })}, 4096, 1, 0, 30},
		{"one whole job of the two", scrapes(2000, 1), &storage{refuses: bad(func(r refusal.Record) bool { return r.Job == 1 })}, 4096, 1000, 0, 220},
		{"too large", scrapes(100, 40), &storage{refuses: none, most: 30}, 4096, 0, 0, 1000},

		{"a limit refuses nothing, whatever the budget", scrapes(100, 40), &storage{refuses: none, most: 30, above: client.Limited}, 1, 0, 0, 1000},
		{"what the budget does not decide is refused", scrapes(4000, 1), &storage{refuses: bad(func(r refusal.Record) bool { return place(r)%2 == 0 })}, 100, any, 2000, 250},
		{"REF-4: not of other groups", groups, &storage{refuses: bad(func(r refusal.Record) bool { return r.Group == 0 })}, 1000, 5000, 0, 2500},
		{"the same, partial", groups, &storage{refuses: bad(func(r refusal.Record) bool { return r.Group == 0 }), partial: true}, 1000, 5000, 0, 2500},

		// What was delivered before is a run of batches, whole or by ranges of hashes. None of the rest may be lost.
		{"repeated: half", scrapes(2000, 30), &storage{refuses: none, delivered: func(r refusal.Record) bool { return r.Batch < 15 }}, 4096, any, 0, 2500},
		{"repeated: all", scrapes(2000, 30), &storage{refuses: none, delivered: func(refusal.Record) bool { return true }}, 4096, any, 0, 2500},
		{"repeated: by ranges", scrapes(2000, 30), &storage{refuses: none, delivered: byRanges}, 4096, any, 0, 2500},
		{"repeated: nearly none", scrapes(2000, 30), &storage{refuses: none, delivered: func(r refusal.Record) bool { return r.Batch < 2 && r.Series>>63 == 0 }}, 4096, any, 0, 2500},
		// A Prometheus that takes samples out of order says "too old" of what it has, if that is beyond its window.
		{"repeated, called too old", scrapes(500, 30), &storage{refuses: none, delivered: byRanges, older: client.TooOld}, 4096, any, 0, 2500},

		{"too old: all", scrapes(500, 100), &storage{refuses: olderThan(101)}, 4096, 50_000, 0, 18}, // one record of each range of hashes, one more
		{"too old: half", scrapes(500, 100), &storage{refuses: olderThan(51)}, 4096, any, 50, 1600}, // one series loses the rest; each batch of each range is asked for
		{"too old: one batch", scrapes(500, 100), &storage{refuses: olderThan(2)}, 4096, any, 100, 60},
		{"too old: all but one batch", scrapes(500, 100), &storage{refuses: olderThan(100)}, 4096, any, 100, 2300},
		{"too old, and the newest one is invalid", scrapes(500, 3), &storage{refuses: func(r refusal.Record) client.Reason {
			if place(r) == 1 && r.Newest == 3 {
				return client.Other
			}
			return olderThan(2)(r)
		}, namesFirst: true}, 4096, any, 1, 100},
		{"one in the future is refused with the same words", future, &storage{refuses: func(r refusal.Record) client.Reason { // it must not take the others with it
			if r.Newest > 1 {
				return client.TooOld
			}
			return ""
		}}, 100, 1, 0, 100},

		// A destination that takes the good samples of a refused request is not sent them again for a refusal of time. What it then calls
		// repeated it has.
		{"partial, for its time", scrapes(100, 5), &storage{refuses: none, partial: true, delivered: func(r refusal.Record) bool { return place(r) == 4 && r.Batch < 3 }}, 100, 1, 0, 1},
		{"partial", scrapes(100, 5), &storage{refuses: is(42), partial: true}, 100, 5, 0, 100},
		{"partial, and repeated samples hide the bad ones", scrapes(100, 5), &storage{refuses: is(42), partial: true, namesFirst: true}, 100, 5, 0, 100},
		{"the same, and limited", scrapes(300, 25), &storage{refuses: is(42), partial: true, namesFirst: true, most: 4000, above: client.Limited}, 100, 25, 0, 100},
		{"partial, and limited at first", scrapes(300, 25), &storage{refuses: is(42), partial: true, most: 4000, above: client.Limited}, 100, 25, 0, 100},
		{"the same, for its time", scrapes(300, 25), &storage{refuses: olderThan(2), partial: true, most: 4000, above: client.Limited}, 100, 2, 0, 4},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := tt.storage
			refused, wrongly := s.find(t, tt.records, tt.budget)
			if tt.refused != any && refused != tt.refused || wrongly > tt.wrongly || s.requests > tt.requests {
				t.Errorf("%d records are refused, %d of them wrongly, in %d requests; want %d, at most %d, at most %d",
					refused, wrongly, s.requests, tt.refused, tt.wrongly, tt.requests)
			}
		})
	}
}

// REF-1 and REF-2 hold for random storages and records.
func TestSearchOfRandomRefusals(t *testing.T) {
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 1))
		bad := uint64(1 + r.IntN(15))
		s := &storage{delivered: func(refusal.Record) bool { return r.IntN(20) == 0 }, refuses: func(r refusal.Record) client.Reason {
			if place(r) == bad {
				return client.Other
			}
			return ""
		}}
		if seed%3 == 0 {
			s.fails, s.older = 2+r.IntN(20), []client.Reason{client.TooOld, client.OutOfOrder}[r.IntN(2)]
		}
		if _, wrongly := s.find(t, scrapes(1+r.IntN(15), 1+r.IntN(12)), 1000); wrongly > 0 {
			t.Fatalf("seed %d: %d records are lost", seed, wrongly)
		}
	}
}
