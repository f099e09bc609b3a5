package delivery

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/prompeer/store"
)

func pick[T any](r *rand.Rand, of ...T) T { return of[r.IntN(len(of))] }

func randomKind(r *rand.Rand) store.Kind {
	k := store.Kind{
		Heads: 1, Window: pick(r, 0, 0, 5*time.Minute, 12*time.Hour), KeepsGood: r.IntN(2) == 0, OwnWords: r.IntN(4) == 0,
		Latency: pick(r, time.Millisecond, 50*time.Millisecond, 200*time.Millisecond),
	}
	if k.KeepsGood {
		k.Heads += r.IntN(3)
	}
	if r.IntN(3) == 0 {
		k.DecodedMax, k.TooLarge = 40<<10, pick(r, http.StatusRequestEntityTooLarge, http.StatusInternalServerError)
	}
	return k
}

// Storages of each kind meet lost responses, errors, limits, heads that are down, and leaders that die. In the end a storage
// has every sample that it would have taken from the sources directly, and no more counts as delivered than it has.
// DELIVERY_SEEDS sets the number of runs.
func TestStorageGetsAllThatItWouldTake(t *testing.T) {
	seeds := 40
	if n, err := strconv.Atoi(os.Getenv("DELIVERY_SEEDS")); err == nil {
		seeds = n
	}
	for seed := range uint64(seeds) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { runWithFaults(t, seed) })
		})
	}
}

func runWithFaults(t *testing.T, seed uint64) {
	random, faults := rand.New(rand.NewPCG(seed, 1)), rand.New(rand.NewPCG(seed, 2))
	r := newRig(t, randomKind(random))
	sources := []source{
		{group: "a", series: 60, shards: 3},
		{group: "b", series: 12, shards: 1, scrapesInOne: pick(random, 1, 1, 3)},
	}
	if random.IntN(2) == 0 {
		sources[0].change = func(n int, s *prompb.TimeSeries) {
			if n == 25 {
				markBad(n, s)
			}
		}
	}
	r.backlog(pick(random, 6, 90, 300), sources...)
	r.onRequest(func(int, *prompb.WriteRequest) fault {
		switch faults.IntN(40) {
		case 0, 1:
			return fault{losesResponse: true}
		case 2:
			return fault{status: pick(faults, 429, 500, 503, 504, 404)}
		}
		return fault{}
	})
	r.lead()
	next := time.Now()
	for range 30 {
		switch time.Sleep(time.Duration(random.ExpFloat64() * float64(20*r.storage.Latency))); random.IntN(6) {
		case 0:
			r.lead()
		case 1, 2:
			r.storage.Down[random.IntN(r.storage.Heads)].Store(int32(1 - random.IntN(2)))
		case 3:
			time.Sleep(time.Until(next))
			r.scrape(sources[0], next)
			next = next.Add(interval)
		}
	}
	for head := range r.storage.Down {
		r.storage.Down[head].Store(0)
	}
	for r.scrape(sources[0], next); time.Until(next) > 0; {
		time.Sleep(time.Until(next))
	}
	r.scrape(source{group: "last", series: 1, shards: 1}, time.Now())
	r.finish()
}

// The control: a sender that joins the scrapes of a backlog, and takes a refusal for their time as proof that the storage
// has them, loses samples at the same storage when one of its heads is down for a moment.
func TestControlJoinedScrapesAreLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, joined := newRig(t, likeCortex), &prompb.WriteRequest{}
		r.backlog(40, source{group: "a", series: 60, shards: 3, change: func(_ int, s *prompb.TimeSeries) {
			joined.Timeseries = append(joined.Timeseries, *s)
		}})
		r.storage.Down[1].Store(1)
		for range 2 {
			if status, _ := r.storage.Write(account, joined); status == http.StatusBadRequest {
				if missing, _ := r.countMissing(); missing == 0 {
					t.Error("nothing is missing, so the other tests could not fail either")
				}
				return
			}
		}
		t.Error("the repeat was not refused")
	})
}
