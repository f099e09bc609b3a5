package decode

import (
	"bytes"
	"testing"

	"github.com/golang/snappy"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

func usualOptions() *Options {
	o := &Options{Budget: new(Budget), MaxDecodedBytes: 128 << 20, MaxInflightBytes: 192 << 20}
	o.Budget.SetMax(o.MaxInflightBytes)
	return o
}

// The memory that an exceptionally large request needed is freed, and not kept for later requests.
func TestExceptionalScanIsFreed(t *testing.T) {
	expect.Slow(t)
	o := usualOptions()
	for range 3 {
		many := &Request{Options: o, Protocol: wire.V1, Body: snappy.Encode(nil, bytes.Repeat([]byte{0x0a, 0}, 524288))}
		expect.NoError(t, many.Decode())
		many.Release()
	}
	for range 100 {
		s := scans.Get().(*Scan)
		if n := s.Memory(); n > scanPooledMax {
			t.Fatalf("a scan of %d bytes came from the pool", n)
		}
	}
}

// After a panic during the scan of a request, its memory can be used by other requests.
func TestPanicFreesMemoryOfScan(t *testing.T) {
	o := usualOptions()
	isOver := false
	defer func() { isOver = true }()
	for panicked := false; !panicked; { // the pool may return another scan, which returns an error
		s := new(Scan)
		s.Reserve = func(size int64) bool {
			if s.Reserve = s.reserveScanMemory; isOver { // it has stayed in the pool, and another test has it now
				return s.Reserve(size)
			}
			s.isLarge = o.Budget.large.Add(1) > 0
			panic("BUG: for this test")
		}
		scans.Put(s)
		func() {
			defer func() { panicked = recover() != nil }()
			r := &Request{Options: o, Protocol: wire.V1, Body: snappy.Encode(nil, []byte{0x0a, 0, 0xff})}
			defer r.Release()
			_ = r.Decode()
		}()
	}
	if used, large := o.Budget.used.Load(), o.Budget.large.Load(); used != 0 || large != 0 {
		t.Errorf("%d bytes are charged, and %d large scans are counted", used, large)
	}
}
