package merge

import (
	"testing"

	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/test/expect"
)

func TestOfferedScanHasOneOwner(t *testing.T) {
	var scans offeredScans
	ofFirst, ofRetry := new(decode.Scan), new(decode.Scan)
	first, retry := &decode.Request{Scan: ofFirst}, &decode.Request{Scan: ofRetry}

	withdrawFirst := scans.offer(first)
	scans.offer(retry)()
	expect.Equal(t, "a retry beside the first attempt keeps its scan", retry.Scan == ofRetry, true)
	expect.Equal(t, "the first scan is taken", scans.take(first.ID()).Scan == ofFirst, true)
	expect.Equal(t, "it is taken again", scans.take(first.ID()) != nil, false)

	withdrawRetry := scans.offer(retry)
	withdrawFirst()
	expect.Equal(t, "a request whose scan was taken gets one back", first.Scan != nil, false)
	withdrawRetry()
	expect.Equal(t, "a scan that nobody took comes back", retry.Scan == ofRetry, true)
	expect.Equal(t, "is still on offer", scans.has(retry.ID()), false)
}
