package decode

import (
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

func TestBodyLeavesTheHeapOnlyInABurst(t *testing.T) {
	for name, c := range map[string]struct {
		used             int64
		size             int
		mayMap, isMapped bool
	}{
		"in a burst":                     {burstBytesMin + 1, 200_000, true, true},
		"no burst":                       {burstBytesMin / 2, 200_000, true, false},
		"a small body":                   {burstBytesMin + 1, mappedBodyMin, true, false},
		"it is still read after Release": {burstBytesMin + 1, 200_000, false, false},
	} {
		budget := usualOptions().Budget
		budget.used.Store(c.used)
		buf := &Buffer{Bytes: []byte("start"), MayMap: c.mayMap, budget: budget}
		buf.Grow(c.size)
		expect.Equal(t, name+": is mapped", !buf.mapped.IsEmpty(), c.isMapped)
		buf.Grow(8 * c.size)
		expect.Equal(t, name+": has room", cap(buf.Bytes) >= 8*c.size, true)
		expect.Equal(t, name+": the content", string(buf.Bytes), "start")
		wasMapped := !buf.mapped.IsEmpty()
		buf.Release()
		expect.Equal(t, name+": the mapping is freed", buf.mapped.IsEmpty(), true)
		expect.Equal(t, name+": the pool has the memory", buf.Bytes != nil, !wasMapped)
	}
}
