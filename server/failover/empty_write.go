package failover

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/egress"
)

const (
	// attemptsMax is the number of connections on which an empty write must fail before the node counts as denied.
	attemptsMax = 5
	// attemptPatience is how long an attempt may go unanswered before the next one starts. It is long, because on a
	// thin link the attempts would slow each other down.
	attemptPatience = writeTimeout / 2
)

// testAccess sends an empty write to a destination, and repeats it on new connections unless it is accepted or
// meets a rate limit.
//
// Suppose a TCP balancer has three backends, and one is broken. Three nodes that connect in the same order in each
// survey would get the same backend each time, and one of them would seem to be cut off.
func (n *Node) testAccess(ctx context.Context, name, tenant string) result {
	var attempts sync.WaitGroup
	defer attempts.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	finished := make(chan attempt, attemptsMax)
	var failed []result
	for started, allowed := 0, attemptsMax; ; {
		if started < allowed && (started == 0 || ctx.Err() == nil) {
			started++
			attempts.Go(func() { finished <- n.sendEmptyWrite(ctx, name, tenant) })
		}
		if len(failed) == started {
			return mostConclusive(failed)
		}
		select {
		case <-time.After(attemptPatience):
		case r := <-finished:
			if r.IsAccepted {
				return r.result
			}
			if r.isLimited {
				allowed = started
			}
			failed = append(failed, r.result)
		}
	}
}

// attempt is the outcome of one empty write.
type attempt struct {
	result
	isLimited bool
}

// mostConclusive chooses among the results of attempts that were not accepted. A refusal may show that the node has
// access. Otherwise the most frequent denial probably comes from the working backends. An error such as 503 shows
// nothing, and must not hide a denial.
func mostConclusive(attempts []result) result {
	denials := map[result]int{}
	for _, r := range attempts {
		if r.IsPassed {
			return r
		}
		if r.IsDenied {
			denials[r]++
		}
	}
	return slices.MaxFunc(attempts, func(a, b result) int { return denials[a] - denials[b] })
}

func (n *Node) sendEmptyWrite(ctx context.Context, name, tenant string) attempt {
	refusal, isDenied, err := n.deps.Delivery.ProbeAccess(ctx, name, tenant)
	if err != nil {
		return attempt{result{IsDenied: isDenied, Error: err.Error()}, errors.Is(err, egress.ErrLimited)}
	}
	return attempt{result: result{IsPassed: true, IsAccepted: refusal == "", Refusal: refusal}}
}
