package wire_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// A series has one hash, and no other series has it: whatever the source, the protocol, the order of labels, and the body before.
func TestSeriesHash(t *testing.T) {
	var r wire.Request
	hashes, keys := map[string]uint64{}, map[uint64]string{}
	for _, p := range []wire.Protocol{wire.V1, wire.V2} {
		for _, labels := range [][]string{
			{"__name__", "up", "__replica__", "a", "cluster", "x", "job", "j"},
			{"__name__", "up", "__replica__", "b", "cluster", "x", "job", "j"},
			{"__name__", "up", "cluster", "x", "job", "j"},
			{"__name__", "up", "cluster", "x", "jot", "j"},
			{"job", "j", "__name__", "up", "prometheus_replica", "r", "cluster", "x"},
			{"__name__", "up", "cluster", "x", "empty", "", "job", "j"},
			{"__name__", "up", "cluster", "x"},
			{"__name__", "up", "cluster", "j", "job", "x"},
			{"__name__", "up", "cluster", "x", "j", "job"},
			{"__name__", "up", "cluster", "xj", "job", ""},
		} {
			expect.NoError(t, r.Scan(request(p, labels), p, pairs))
			key, hash := keyOf(r.Labels(0, nil), pairs), r.SeriesHash(0, pairs)
			if h, known := hashes[key]; known && h != hash || keys[hash] != "" && keys[hash] != key {
				t.Errorf("%s: %s has the hash %x; before, it had %x, and %s had this one", p, key, hash, h, keys[hash])
			}
			hashes[key], keys[hash] = hash, key
		}
	}
}

// The hashes of many series differ, and their first bits divide the series evenly.
func TestSeriesHashesDiffer(t *testing.T) {
	seen := map[uint64]int{}
	var quarters [4]int
	var r wire.Request
	for i := range 50 {
		var series [][]string
		for j := range 1000 {
			series = append(series, []string{"__name__", fmt.Sprintf("m%d", j%10), "a", fmt.Sprint(i), "b", fmt.Sprint(j)})
		}
		expect.NoError(t, r.Scan(request(wire.V2, series...), wire.V2, pairs))
		for j := range r.Series {
			h := r.SeriesHash(j, pairs)
			if before, ok := seen[h]; ok {
				t.Fatalf("series %d and %d have one hash", before, i*1000+j)
			}
			seen[h] = i*1000 + j
			quarters[h>>62]++
		}
	}
	if slices.Min(quarters[:]) < 12_000 {
		t.Fatalf("of 50,000 series %d are in each quarter", quarters)
	}
}

// WIRE-6: the hot path allocates nothing. Nor does MergeV1, if its buffer is large enough.
func TestHotPathAllocatesNothing(t *testing.T) {
	for _, p := range []wire.Protocol{wire.V1, wire.V2} {
		var r wire.Request
		var newest int64
		raw := manySamples(p, 200, 3)
		body := wire.Compress(nil, raw)
		merged := make([]byte, 0, 3*len(body))
		cutoffOf := func(hash uint64) int64 { return testTime + int64(hash%5)*1000 - 1000 }
		seen := func(_ uint64, first int64) { newest = max(newest, first) }
		pass := func() {
			expect.NoError(t, r.Scan(raw, p, pairs))
			for i := range r.Series {
				r.SeriesHash(i, pairs)
				r.Times(i, func(ms int64) { newest = max(newest, ms) })
			}
			r.DropUpTo(pairs, cutoffOf, seen)
			if _, err := wire.MergeV1(merged, body, body); err != nil {
				t.Fatal(err)
			}
		}
		pass()
		if n := testing.AllocsPerRun(10, pass); n != 0 {
			t.Errorf("%s: %v allocations", p, n)
		}
	}
}
