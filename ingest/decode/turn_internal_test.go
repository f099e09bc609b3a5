package decode

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/golang/snappy"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

func TestRequestOfABurstWaitsUntilAnotherEndsOrStalls(t *testing.T) {
	unknownField := append([]byte{0x7a, 0x7e}, make([]byte, 0x7e)...)
	body := snappy.Encode(nil, bytes.Repeat(unknownField, turnWeightMax/len(unknownField)))
	synctest.Test(t, func(t *testing.T) {
		o, began := usualOptions(), time.Now()
		decode := func() *Request {
			rq := &Request{Options: o, Protocol: wire.V1, Body: body}
			expect.NoError(t, rq.DecodeInTurn(t.Context()))
			t.Cleanup(rq.Release)
			return rq
		}
		first := decode()
		for range turnBytesMax/turnWeightMax - 1 {
			decode()
		}
		expect.Equal(t, "the wait while there is room", time.Since(began), 0)
		time.AfterFunc(turnLength/5, first.Release)
		decode()
		expect.Equal(t, "the wait for a request that ends", time.Since(began), turnLength/5)
		decode()
		expect.Equal(t, "the wait for requests that stall", time.Since(began), turnLength)
	})
}
