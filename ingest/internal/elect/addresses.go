package elect

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/ingest/internal/decode"
	"github.com/highlander-io/highlander/ingest/standby"
)

// After an outage, a new leader knows no rates, and the smallest sender of a group is often the first to catch up. This
// file finds out from the standby buffer whether a standby scrapes what the current source does. It needs no table of
// fills, and nothing from before the outage.

const (
	addressesMax = 100_000 // of one source
	// surveyTime is how long a request waits for the buffer to be read. Its next attempt goes on from there.
	surveyTime = time.Second
	// surveyMemory is how long the addresses of a standby are kept after their last use.
	surveyMemory = time.Minute
)

// addresses has hashes of `job` and `instance`, and says for each whether it may be a target's.
type addresses map[uint64]bool

func (a addresses) add(scan *decode.Scan) {
	var labels []wire.Label
	for i := range scan.Series {
		if s := &scan.Series[i]; s.Reason == "" && len(a) < addressesMax {
			labels = scan.Labels(i, labels[:0])
			_, address := holes.Describe(s, labels)
			a[address.Hash()] = address.IsOfTarget()
		}
	}
}

func (a addresses) targets() addresses {
	targets := maps.Clone(a)
	maps.DeleteFunc(targets, func(_ uint64, isOfTarget bool) bool { return !isOfTarget })
	return targets
}

func (a addresses) hasAnyOf(others addresses) bool {
	for hash := range others {
		if _, has := a[hash]; has {
			return true
		}
	}
	return false
}

// addressesOf returns those of a request's targets. The results of rules count only in a request that has nothing else.
func addressesOf(scan *decode.Scan) addresses {
	all := addresses{}
	all.add(scan)
	if targets := all.targets(); len(targets) > 0 {
		return targets
	}
	return all
}

// survey has the addresses in the buffered requests of a standby.
type survey struct {
	addresses
	readUpTo int64 // arrival time of the last request that was read
	usedAt   time.Time
}

// compareAddresses says whether a standby's buffered requests have one of some addresses. If not, hasMore says whether
// they have more targets than those are.
func (e *Elector) compareAddresses(
	ctx context.Context, source standby.Source, wanted addresses, o *decode.Options,
) (isShared, hasMore bool) {
	ctx, cancel := context.WithTimeout(ctx, surveyTime)
	defer cancel()
	select {
	case e.surveying <- struct{}{}:
		defer func() { <-e.surveying }()
	case <-ctx.Done():
		return false, false
	}
	s := e.surveyOf(source)
	for !s.hasAnyOf(wanted) {
		next := e.deps.Standbys.After(source, s.readUpTo)
		if next == nil || ctx.Err() != nil {
			break
		}
		rq, err := decode.Buffered(e.deps.Standbys, source, next, o)
		if errors.Is(err, decode.ErrOverloaded) {
			break
		}
		s.readUpTo = next.Arrived
		if err == nil { // a backfill would report an unreadable request
			s.add(rq.Scan)
			rq.Release()
		}
	}
	return s.hasAnyOf(wanted), len(s.targets()) > len(wanted)
}

// surveyOf returns what has lately been read of a standby. The caller holds e.surveying.
func (e *Elector) surveyOf(source standby.Source) *survey {
	now := e.deps.Now()
	maps.DeleteFunc(e.surveys, func(_ standby.Source, s *survey) bool { return now.Sub(s.usedAt) > surveyMemory })
	if e.surveys[source] == nil {
		e.surveys[source] = &survey{addresses: addresses{}}
	}
	e.surveys[source].usedAt = now
	return e.surveys[source]
}
