package late

import (
	"slices"

	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

const (
	// farBehind is how far a sample must be behind its source's newest sample to look like an import, in milliseconds.
	farBehind = 5 * 60_000
	// followFor is how long after a request that was far behind later requests with the same series count as part of
	// the same import, in milliseconds of the source's sample time.
	followFor = 60_000
	// rememberedMax bounds each set of series.
	rememberedMax = 1 << 18
)

// Imports finds the requests of one standby that may be imports, because they are far behind its newest sample. Such a
// request is called a suspect. A shard that is catching up and an exporter with old timestamps look the same, so a
// Search must confirm that the log does not have the series.
type Imports struct {
	newest int64
	// importing has the series of recent suspects. It is needed because the last requests of an import in time order
	// are no longer far behind.
	importing      map[uint64]bool
	importingUntil int64
	known          map[uint64]bool // series of earlier suspects that the log had
}

// Suspects reports whether a request may be an import: most of its series are far behind or continue a recent suspect,
// none is known to be in the log, and none is an alert. It must be called for every request of the source. believed is
// the latest plausible sample time.
func (m *Imports) Suspects(b Body, believed int64) bool {
	sourceNewest := m.newest
	if newest, isBelieved := b.Counts.BelievedTime(believed); isBelieved && b.Counts.Samples() > 0 {
		m.newest = max(m.newest, newest)
	}
	if sourceNewest > m.importingUntil {
		m.importing = nil
	}
	if b.Counts.Samples() == 0 || b.Counts.MinTime >= sourceNewest-farBehind && m.importing == nil {
		return false
	}
	far := 0
	following := 0
	all := 0
	for i := range b.Series {
		switch {
		case !b.hasSamples(i):
			continue
		case m.known[b.Hashes[i]]:
			return false
		case b.Series[i].Counts.MinTime < sourceNewest-farBehind:
			far++
		case m.importing[b.Hashes[i]]:
			following++
		}
		all++
	}
	if 2*(far+following) <= all || hasAlerts(b) {
		return false
	}
	if far > 0 {
		m.importing = remember(m.importing, b.Hashes)
		m.importingUntil = sourceNewest + followFor
	}
	return true
}

func (m *Imports) isFarBehind(b Body) bool { return b.Counts.MinTime < m.newest-farBehind }

// hasOldScrape reports whether a request has a sample of `up` that is far behind its source, or continues such a
// series. That shows that the source is sending a backlog of scrapes, so its other old requests are probably not
// imports.
func (m *Imports) hasOldScrape(b Body) bool {
	if !m.isFarBehind(b) && m.importing == nil {
		return false
	}
	for i := range b.Series {
		s := &b.Series[i]
		if s.IsUp() && b.hasSamples(i) && (s.Counts.MinTime < m.newest-farBehind || m.importing[b.Hashes[i]]) {
			return true
		}
	}
	return false
}

// hasSeriesOfTargets reports whether any series has a job and an instance. Such a series may have been scraped, so an
// old request with one may be a backlog and not an import.
func (b Body) hasSeriesOfTargets() bool {
	var labels []wire.Label
	for i := range b.Series {
		labels = b.Labels(i, labels[:0])
		if _, address := holes.Describe(&b.Series[i], labels); address.IsOfTarget() {
			return true
		}
	}
	return false
}

// hasAlerts reports whether a request has a series of ALERTS or ALERTS_FOR_STATE.
func hasAlerts(b Body) bool {
	for i := range b.Series {
		if wire.IsAlert(b.MetricName(i)) {
			return true
		}
	}
	return false
}

// AddKnown records series of suspects that were found in the log. Later requests with any of these series are not
// suspects.
func (m *Imports) AddKnown(hashes []uint64) { m.known = remember(m.known, hashes) }

// remember adds hashes to a set, and returns the set. A set that has outgrown rememberedMax is discarded first, to
// bound the memory.
func remember(set map[uint64]bool, hashes []uint64) map[uint64]bool {
	if set == nil || len(set) > rememberedMax {
		set = map[uint64]bool{}
	}
	for _, hash := range hashes {
		set[hash] = true
	}
	return set
}

// Search looks in the log for the series of some suspects.
type Search struct {
	isLogged map[uint64]bool
	found    []uint64
}

// Add adds the series of a suspect to the search. It reports whether there is room for another suspect.
func (s *Search) Add(b Body) (hasRoom bool) {
	if s.isLogged == nil {
		s.isLogged = map[uint64]bool{}
	}
	for i := range b.Series {
		if b.hasSamples(i) {
			s.isLogged[b.Hashes[i]] = false
		}
	}
	return len(s.isLogged) < rememberedMax
}

// AddLogged marks the wanted series that occur in b, a batch of the group in the log.
func (s *Search) AddLogged(b Body) {
	for _, hash := range b.Hashes {
		if isLogged, isWanted := s.isLogged[hash]; isWanted && !isLogged {
			s.isLogged[hash] = true
			s.found = append(s.found, hash)
		}
	}
}

// Found returns the wanted series that the log has.
func (s *Search) Found() []uint64 { return s.found }

// IsImport reports whether the log has none of a suspect's series.
func (s *Search) IsImport(b Body) bool {
	return !slices.ContainsFunc(b.Hashes, func(hash uint64) bool { return s.isLogged[hash] })
}
