package standby

import (
	"bytes"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

func TestBodiesInMemoryStayIntactWhenOthersAreFreedInAnyOrder(t *testing.T) {
	var m memory
	source := rand.NewChaCha8([32]byte{})
	random := rand.New(source)
	sizes := []int{0, 1, memoryBlockBytes - 1, memoryBlockBytes, memoryBlockBytes + 1, 3000, 100_000}
	var lists [20]*blockList
	var want [len(lists)][]byte
	for range 2000 {
		i := random.IntN(len(lists))
		if lists[i] != nil {
			got := expect.Value(m.appendBody([]byte("head"), lists[i], len(want[i])))
			expect.Equal(t, "the body is intact", bytes.Equal(got, append([]byte("head"), want[i]...)), true)
			m.freeBody(lists[i])
		}
		want[i] = make([]byte, sizes[random.IntN(len(sizes))])
		expect.Value(source.Read(want[i]))
		lists[i] = m.write(want[i])
	}
	expect.Equal(t, "freed blocks are used again", len(m.blocks)*memoryBlockBytes < len(lists)*100_000, true)
}

func TestFreedBodyDoesNotShowTheNextOne(t *testing.T) {
	var m memory
	freed := m.write([]byte("first"))
	m.freeBody(freed)
	m.write([]byte("other"))
	_, err := m.appendBody(nil, freed, len("first"))
	expect.Error(t, err, errGone, "not buffered")
}

func TestBodiesInMemoryAreNotOnTheHeap(t *testing.T) {
	var b bodies
	var before, after runtime.MemStats
	body := make([]byte, memoryBytesMax/16)
	runtime.ReadMemStats(&before)
	for range 16 {
		expect.Equal(t, "the body is in memory", expect.Value(b.store(body)).inMemory != nil, true)
	}
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > memoryBytesMax/4 {
		t.Errorf("%d bytes of bodies have taken %d bytes of the heap", memoryBytesMax, allocated)
	}
}
