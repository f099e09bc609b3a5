package egress

import (
	"bytes"
	"testing"

	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// The memory that an exceptionally large request needed is freed afterwards.
func TestMemoryOfLargeRequestsIsFreed(t *testing.T) {
	series := bytes.Repeat([]byte("\x0a\x11\x0a\x0d\x0a\x08__name__\x12\x01m\x12\x00"), 2*stretchSeriesMax)
	b := &builder{raw: make([]byte, grownMax+1), out: make([]byte, grownMax+1)}
	expect.NoError(t, b.req.Scan(series, wire.V1, wire.Labels{}))
	b.freeLargeBuffers()
	if n := b.req.Memory() + cap(b.raw) + cap(b.out); n > grownMax {
		t.Errorf("%d bytes stay with the builder", n)
	}
}
