package probe

import (
	"github.com/highlander-io/highlander/egress/client"
)

// Result is what the response to one sample shows about the storage.
type Result uint8

// The results.
const (
	NoEvidence Result = iota // the request has failed, as with a timeout, 503, 429 or a wrong password
	SampleAccepted
	SampleRefused
)

// ResultOf classifies the response to a request with one sample. All checks of an out-of-order window use it: for
// newest_first, before late batches, and in `highlander doctor`.
func ResultOf(a client.Answer) Result {
	switch {
	case a.Outcome == client.Refused:
		return SampleRefused
	case a.Outcome != client.Delivered:
		return NoEvidence
	case a.Confirmed && a.Written == 0: // a 2xx of remote write 2.0 that says that nothing was written
		return SampleRefused
	}
	return SampleAccepted
}

func isAccepted(a client.Answer) bool { return ResultOf(a) == SampleAccepted }
