package elect

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/internal/wire"
)

// After an outage, a new leader knows no rates, and the smallest sender of a group is often the first to catch up. The
// code in this file reads the standby buffer to check whether a standby scrapes the same targets as the current source.
// It needs no table of fills, and no data from before the outage.

const (
	addressesMax = 100_000 // of one source
	// surveyTime is how long a request waits for the buffer to be read. Its retry continues where the reading stopped.
	surveyTime = time.Second
	// surveyMemory is how long the addresses of a standby are kept after their last use.
	surveyMemory = time.Minute
)

// addresses is a set of hashes of `job` and `instance`. The value is true if the address may belong to a scrape target.
type addresses map[uint64]bool

// add adds the addresses of a request's valid series, until the set has addressesMax of them.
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

// targets returns a copy with only the addresses that may belong to scrape targets.
func (a addresses) targets() addresses {
	targets := maps.Clone(a)
	maps.DeleteFunc(targets, func(_ uint64, isOfTarget bool) bool { return !isOfTarget })
	return targets
}

// hasAnyOf reports whether the two sets have an address in common.
func (a addresses) hasAnyOf(others addresses) bool {
	for hash := range others {
		if _, has := a[hash]; has {
			return true
		}
	}
	return false
}

// addressesOf returns the addresses of a request's targets. If there are none, it returns the addresses of the other
// series, such as rule results.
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

// compareAddresses searches a standby's buffered requests for at most surveyTime. isShared reports whether they contain
// any of the wanted addresses. If they do not, hasMore reports whether the standby has more targets than len(wanted). A
// shared address shows that the standby scrapes what the current source scrapes, and so can close its gap. The search
// continues where the previous call for this standby stopped.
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

// surveyOf returns the cached survey of a standby, or a new one. It also drops expired surveys. The caller holds
// e.surveying.
func (e *Elector) surveyOf(source standby.Source) *survey {
	now := e.deps.Now()
	maps.DeleteFunc(e.surveys, func(_ standby.Source, s *survey) bool { return now.Sub(s.usedAt) > surveyMemory })
	if e.surveys[source] == nil {
		e.surveys[source] = &survey{addresses: addresses{}}
	}
	e.surveys[source].usedAt = now
	return e.surveys[source]
}
