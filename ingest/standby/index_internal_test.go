package standby

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/highlander-io/highlander/fsm"
)

// After any additions and removals, the requests of a source are in the order of their arrival, and the totals match them.
func TestRequestsStayInOrderOfArrival(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	x, sources := newIndex(1<<30), []Source{{Name: "b"}, {Name: "c"}, {Name: "d"}}
	for range 10_000 {
		s := sources[random.IntN(len(sources))]
		switch it := x.byID[fsm.RequestID{byte(random.IntN(256))}]; {
		case it != nil:
			x.remove(it)
		case random.IntN(50) == 0:
			before := random.Int64N(100)
			for _, it := range x.removeBefore(s, before) {
				if it.Arrived >= before || x.hasRequest(it) {
					t.Fatalf("a request of %d was removed before %d", it.Arrived, before)
				}
			}
			if q := x.queues[s]; q != nil && q.items[0].Arrived < before {
				t.Fatalf("a request of %d is left before %d", q.items[0].Arrived, before)
			}
		default: // some arrive at the same time
			if id := (fsm.RequestID{byte(random.IntN(256))}); x.byID[id] == nil {
				x.add(s, &Item{ID: id, Arrived: random.Int64N(100), place: storedBody{size: random.IntN(20_000)}})
			}
		}
		var used int64
		requests := 0
		for s, q := range x.queues {
			var bytes, space int64
			for _, it := range q.items {
				bytes, space, requests = bytes+int64(it.Size()), space+x.spaceForBody(it.Size()), requests+1
			}
			if used += space; q.bytes != bytes || q.used != space || len(q.items) == 0 || !slices.IsSortedFunc(q.items, func(a, b *Item) int { return int(a.Arrived - b.Arrived) }) {
				t.Fatalf("%s: %d bytes in %d, want %d in %d, in order", s.Name, q.bytes, q.used, bytes, space)
			}
		}
		if x.used != used || len(x.byID) != requests {
			t.Fatalf("%d bytes are used by %d requests, want %d by %d", x.used, len(x.byID), used, requests)
		}
	}
	if large := newIndex(1 << 40); large.spaceForBody(100) != 1<<20 {
		t.Error("the number of requests in a large buffer is not bounded")
	}
}
