package fill

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// closestOfAll compares a series with every target of its address.
func closestOfAll(ts *targets, address uint64, labels []uint64) (position uint32, isExact, ok bool) {
	best, winners := -1, 0
	for i := range ts.list {
		g := &ts.list[i]
		if g.address != address || g.labels == nil {
			continue
		}
		score := countShared(g.labels, labels)
		if score == len(g.labels) {
			score += exactBonus
		}
		if score > best {
			best, winners, position = score, 0, uint32(i)
		}
		if score == best {
			winners++
		}
	}
	return position, best >= exactBonus, winners == 1
}

// randomSeries returns a body with one series. It has each of five labels with a chance, and one of a few values.
func randomSeries(t *testing.T, r *rand.Rand, name string, chance float64, values int) Body {
	labels := []prompb.Label{{Name: "__name__", Value: name}}
	for _, name := range []string{"a", "b", "c", "d", "e"} {
		if r.Float64() < chance {
			labels = append(labels, prompb.Label{Name: name, Value: fmt.Sprint(r.IntN(values))})
		}
	}
	if r.IntN(10) > 0 {
		labels = append(labels, prompb.Label{Name: "job", Value: "j"})
	}
	request := prompb.WriteRequest{Timeseries: []prompb.TimeSeries{{Labels: labels, Samples: []prompb.Sample{{Timestamp: 1}}}}}
	scan := new(wire.Request)
	expect.NoError(t, scan.Scan(expect.Value(request.Marshal()), wire.V1, wire.Labels{}))
	return Body{Request: scan, Hashes: scan.AppendHashes(nil, wire.Labels{}), Believed: forever}
}

func TestSeriesArePlacedAsIfComparedWithEveryTarget(t *testing.T) {
	for seed := range uint64(60) {
		r, memory := rand.New(rand.NewPCG(seed, 0)), new(Memory)
		memory.SetMax(64 << 20)
		table := New(memory, "a", never)
		chance, values := []float64{0.3, 0.7, 1}[seed%3], 2+r.IntN(4)
		var series []Body
		siblings := map[uint32]uint16{} // by position
		for range 300 {
			switch n := r.IntN(20); {
			case n < 4:
				addUp(t, table, randomSeries(t, r, "up", chance, values), siblings)
			case n < 8 || len(series) == 0:
				series = append(series, randomSeries(t, r, "m", r.Float64()+chance/2, values))
			case n == 8:
				removeSomeEmptyTargets(table, r, siblings)
			default:
				checkPlacement(t, table, series[r.IntN(len(series))], r)
			}
			for position, want := range siblings {
				expect.Equal(t, "siblings", table.targets.list[position].siblings(), want)
			}
			if t.Failed() {
				t.Fatalf("seed %d", seed)
			}
		}
		table.Close()
	}
}

// addUp shows an `up` to the table, and updates the expected number of siblings of each target.
func addUp(t *testing.T, table *Table, up Body, siblings map[uint32]uint16) {
	at := table.readLabels(up, 0)
	before := slices.Clone(table.targets.siblingsAt(at.hash))
	isKnown := slices.ContainsFunc(before, func(position uint32) bool {
		own := table.targets.list[position].labels
		return own != nil && slices.Equal(own, table.labelHashes) || own == nil && len(before) == 1
	})
	position, _ := table.targetOfUp(at)
	expect.Equal(t, "the target is known", slices.Contains(before, position), isKnown)
	expect.Equal(t, "the labels are equal", slices.Equal(table.targets.list[position].labels, table.labelHashes), true)
	if !isKnown {
		for _, sibling := range before {
			siblings[sibling]++
		}
		siblings[position] = uint16(len(before))
	}
}

func removeSomeEmptyTargets(table *Table, r *rand.Rand, siblings map[uint32]uint16) {
	for i := range table.targets.list {
		hasRow := slices.ContainsFunc(table.rows, func(r row) bool { return r.target == uint32(i) })
		if table.targets.list[i].isUsed = hasRow || r.IntN(4) > 0; !table.targets.list[i].isUsed {
			delete(siblings, uint32(i))
		}
	}
	table.removeUnusedTargets()
}

// checkPlacement shows a series to the table, and compares its target with the result of closestOfAll.
func checkPlacement(t *testing.T, table *Table, b Body, random *rand.Rand) {
	at := table.readLabels(b, 0)
	want, isExact, ok := closestOfAll(&table.targets, at.hash, table.labelHashes)
	known := table.lookUp(b.Hashes[0])
	if known >= 0 {
		r := &table.rows[known]
		if others := table.targets.siblingsAt(at.hash); len(others) > 0 && random.IntN(10) == 0 { // as placeByTime does
			table.moveRow(r, others[random.IntN(len(others))])
		}
		r.set(isScraped, random.IntN(2) == 0)
		if r.siblings == table.targetOf(r).siblings() || !ok || !isExact && r.has(isScraped) {
			want, ok = r.target, true
		}
	}
	isOnly := len(table.targets.siblingsAt(at.hash)) == 1
	position := table.findRow(b, 0)
	if got := table.rows[position].target; ok {
		expect.Equal(t, "the target", got, want)
	} else if !isOnly {
		expect.Equal(t, "the target has had no up", table.targets.list[got].labels == nil, true)
	}
}
