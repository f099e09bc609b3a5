package decode

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/golang/snappy"

	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

func bodyOfLargestWeight() []byte {
	unknownField := append([]byte{0x7a, 0x7e}, make([]byte, 0x7e)...)
	return snappy.Encode(nil, bytes.Repeat(unknownField, turnWeightMax/len(unknownField)))
}

func TestRequestOfABurstWaitsUntilAnotherEndsOrStalls(t *testing.T) {
	body := bodyOfLargestWeight()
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

// turnsAtOnce is how many requests of a burst have a turn at the same time.
const turnsAtOnce = turnBytesMax / turnWeightMax

// burst sends requests that each have the largest weight.
type burst struct {
	*testing.T
	options *Options
	body    []byte
}

// runBurst runs a test on a node that has just finished a request.
func runBurst(t *testing.T, test func(b burst)) {
	body := bodyOfLargestWeight()
	synctest.Test(t, func(t *testing.T) {
		b := burst{t, usualOptions(), body}
		b.decodeFrom("earlier").Release()
		test(b)
	})
}

func (b burst) decodeFrom(source string) *Request {
	rq := &Request{Options: b.options, Source: standby.Source{Name: source}, Protocol: wire.V1, Body: b.body}
	expect.NoError(b, rq.DecodeInTurn(b.Context()))
	b.Cleanup(rq.Release)
	return rq
}

// takeAllTurns decodes requests of different sources, and returns how long they have waited.
func (b burst) takeAllTurns() time.Duration {
	began := time.Now()
	for i := range turnsAtOnce {
		b.decodeFrom(fmt.Sprint(i))
	}
	return time.Since(began)
}

func TestBurstOfManySendersStaysCompressedWhileNoRequestEnds(t *testing.T) {
	runBurst(t, func(b burst) {
		expect.Equal(b, "the wait while there is room", b.takeAllTurns(), 0)
		for range 3 {
			expect.Equal(b, "the wait for the next turns", b.takeAllTurns(), 2*turnLength)
		}
	})
}

func TestManySendersGetTheirTurnsInTimeWhenCommitsAreSlow(t *testing.T) {
	runBurst(t, func(b burst) {
		const rounds, commitTime = 5, 1900 * time.Millisecond
		var sending sync.WaitGroup
		began := time.Now()
		for i := range rounds * turnsAtOnce {
			rq := b.decodeFrom(fmt.Sprint(i))
			sending.Go(func() {
				time.Sleep(commitTime)
				rq.Release()
			})
		}
		if wait, most := time.Since(began), (rounds-1)*time.Second; wait > most {
			b.Errorf("the last sender has waited for %v, want at most %v", wait, most)
		}
		sending.Wait()
	})
}

// Fifty shards queue for their group's lock, and one of them finishes every 300 ms.
func TestShardsOfASlowSourceDoNotKeepOthersOut(t *testing.T) {
	runBurst(t, func(b burst) {
		const shards = 50
		var sending sync.WaitGroup
		lock := make(chan struct{}, 1)
		for range shards {
			sending.Go(func() {
				defer b.decodeFrom("slow").Release()
				lock <- struct{}{}
				time.Sleep(300 * time.Millisecond)
				<-lock
			})
		}
		synctest.Wait()
		began := time.Now()
		b.decodeFrom("other")
		if wait, most := time.Since(began), shards/turnsAtOnce*turnLength; wait > most {
			b.Errorf("another source has waited for %v, want at most %v", wait, most)
		}
		sending.Wait()
	})
}

func TestServersThatAreNamedByLabelsAreDifferentSenders(t *testing.T) {
	senderOf := func(group, source string) sender {
		scan := &Scan{Request: wire.Request{Identities: []wire.Identity{{Group: group, Source: source}}}}
		return (&Request{Scan: scan}).sender()
	}
	expect.Equal(t, "another shard", senderOf("eu", "a") == senderOf(strings.Clone("eu"), "a"), true)
	expect.Equal(t, "another server", senderOf("eu", "a") == senderOf("eu", "b"), false)
	expect.Equal(t, "another pair", senderOf("eu", "a") == senderOf("us", "a"), false)
}

func TestBadBodyGivesItsTurnBack(t *testing.T) {
	runBurst(t, func(b burst) {
		cut := &Request{Options: b.options, Protocol: wire.V1, Body: b.body[:len(b.body)-1]}
		expect.Error(b, cut.DecodeInTurn(b.Context()), nil, "snappy")
		expect.Equal(b, "the wait", b.takeAllTurns(), 0)
	})
}
