package plan

import (
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

func TestLastTasksKnowEachSeriesOfAnOpenTask(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	var got lastTasks
	want := map[uint64]uint32{}
	open := map[uint32]*task{0: {}} // the first one never ends
	for number := range uint32(2000) {
		open[number] = new(task)
		if number > 20 {
			delete(open, number-20)
		}
		maps.DeleteFunc(want, func(_ uint64, last uint32) bool { return open[last] == nil })
		series := random.IntN(100)
		got.makeRoom(series, open)
		for range series {
			hash := random.Uint64N(20_000) * 0x9e3779b97f4a7c15
			wanted, isOpen := want[hash]
			last, isKnown := got.find(hash)
			expect.Equal(t, "has an open task", isKnown && open[last] != nil, isOpen)
			if isOpen {
				expect.Equal(t, "last task", last, wanted)
			}
			got.set(hash, number)
			want[hash] = number
		}
	}
	expect.Equal(t, "series of ended tasks are forgotten", len(got.slots) <= 8192, true)
}
