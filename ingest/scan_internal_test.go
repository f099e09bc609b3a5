package ingest

import (
	"bytes"
	"testing"

	"github.com/golang/snappy"

	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// The memory that an exceptionally large request needed is freed, and not kept for later requests.
func TestExceptionalScanIsFreed(t *testing.T) {
	o := Options{}.withDefaults()
	l := &leadership{Handler: &Handler{}}
	l.budget.max.Store(o.MaxInflightBytes)
	for range 3 {
		many := &request{options: &o, protocol: wire.V1, body: snappy.Encode(nil, bytes.Repeat([]byte{0x0a, 0}, 524288))}
		expect.NoError(t, l.scanBody(many))
		many.releaseScan()
	}
	for range 100 {
		s := scans.Get().(*scan)
		if n := s.Memory(); n > scanPooledMax {
			t.Fatalf("a scan of %d bytes came from the pool", n)
		}
	}
}

// After a panic during the scan of a request, its memory can be used by other requests.
func TestPanicFreesMemoryOfScan(t *testing.T) {
	o, l := Options{}.withDefaults(), &leadership{Handler: &Handler{}}
	l.budget.max.Store(o.MaxInflightBytes)
	isOver := false
	defer func() { isOver = true }()
	for panicked := false; !panicked; { // the pool may return another scan, which returns an error
		s := new(scan)
		s.Reserve = func(size int64) bool {
			if s.Reserve = s.reserveScanMemory; isOver { // it has stayed in the pool, and another test has it now
				return s.Reserve(size)
			}
			s.isLarge = l.budget.large.Add(1) > 0
			panic("BUG: for this test")
		}
		scans.Put(s)
		func() {
			defer func() { panicked = recover() != nil }()
			_, _ = l.admitRequest(t.Context(), &request{options: &o, protocol: wire.V1, body: snappy.Encode(nil, []byte{0x0a, 0, 0xff})})
		}()
	}
	if used, large := l.budget.used.Load(), l.budget.large.Load(); used != 0 || large != 0 {
		t.Errorf("%d bytes are charged, and %d large scans are counted", used, large)
	}
}
