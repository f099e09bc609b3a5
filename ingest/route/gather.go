package route

import (
	"time"

	"github.com/highlander-io/highlander/internal/periodic"
)

// Hundreds of small servers send a small request every few seconds, each at another moment. Its round of replication,
// its fsync and its delivery then cost far more than its samples. Requests that continue together share these.
const (
	gatherInterval = 100 * time.Millisecond
	gatherSources  = 100
	gatherBytesMax = 32 << 10
)

// awaitOthers delays a small request until the next beat, if there are many sources. A source that catches up does not
// pause between its requests, and never waits. Nor does a relay, whose requests may follow each other in one queue.
func awaitOthers(rq *Request) {
	isFromServer := rq.From.Sender == "Prometheus" && !rq.isPart
	if isFromServer && len(rq.Body) <= gatherBytesMax && rq.seen.IsOneOfMany(gatherSources) {
		time.Sleep(periodic.Until(gatherInterval))
	}
}
