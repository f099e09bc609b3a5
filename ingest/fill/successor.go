package fill

import (
	"slices"
	"strings"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

// Suppose that a site reconnects with 18 minutes of backlog while the other site of its group is unavailable, and takes
// over. Its series are not in the log. If it is a replica, they were delivered long ago or under other labels, and must
// be cut off. If it is not, no other source has sent them. The table has seen no rounds of the current source that
// could tell which case applies, so it compares the buffered requests.

// successorSeriesMax bounds the series and the targets that a Successor remembers.
const successorSeriesMax = 1 << 16

// Successor collects the evidence from the requests of a new current source. It stays valid if the table is rebuilt.
type Successor struct {
	source, former string

	isShared bool // it has a series or a target of another source
	// sharesRule is weaker evidence than isShared. Unrelated servers may have a rule with the same labels, such as a
	// watchdog. But a replica that has not scraped yet also shares only rules.
	sharesRule bool
	ups        upTimes

	times                  map[uint64]fsm.Period         // by series
	span, spanBesidesRules int64                         // the longest of them
	names                  map[holes.Address]*nameSketch // of its series that the log lacks, where another target has their instance
}

// NewSuccessor returns a Successor that has seen no request.
func NewSuccessor(source, former string) *Successor {
	return &Successor{source: source, former: former, times: map[uint64]fsm.Period{}, names: map[holes.Address]*nameSketch{}}
}

// Succession is the verdict on a Successor.
type Succession uint8

// The verdicts.
const (
	NoEvidence  Succession = iota // the log has no round to compare with, or the source may be a replica under new labels
	NeedsRound                    // it has shared nothing, and has not sent a whole round yet
	OfReplica                     // it overlaps with another source
	OfUnrelated                   // no other source can have sent its samples
)

// CompareSuccessor compares a request of the new source with the table. It reports whether any request so far has shown
// that the source is a replica. A series or target in common with another source shows that. A common rule or alert
// does not, and is only noted.
func (t *Table) CompareSuccessor(s *Successor, b Body) (isReplica bool) {
	id := t.sourceID(s.source)
	t.recordUpTimes(&s.ups, b)
	isOther := func(source sourceID) bool { return source != 0 && source != id }
	for i := range b.Series {
		if !isTracked(&b.Series[i]) {
			continue
		}
		r := &vacantRow // stands for a series that the table does not know
		if at := t.lookUp(b.Hashes[i]); at >= 0 {
			r = &t.rows[at]
		}
		name := b.MetricName(i)
		isOfRule := wire.IsAlert(name) || wire.IsRule(name) && !r.has(isScraped)
		s.recordTimes(b.Hashes[i], b.Series[i].Counts, isOfRule)
		switch {
		case isOther(r.lastBy), isOther(r.seenBy): // another source has sent this very series
			s.sharesRule = s.sharesRule || isOfRule
			s.isShared = s.isShared || !isOfRule
		case r.last == never && !isOfRule: // it is not in the log, but its target may be, under these or other labels
			t.compareTargetOf(s, id, b, i)
		}
	}
	return s.isShared
}

// recordTimes extends the period over which the new source has sent a series. The longest such period shows whether the
// source has sent a whole round yet.
func (s *Successor) recordTimes(hash uint64, c wire.Counts, isOfRule bool) {
	p := fsm.Period{From: c.MinTime, To: c.MaxTime}
	known, isKnown := s.times[hash]
	if isKnown {
		p = fsm.Period{From: min(p.From, known.From), To: max(p.To, known.To)}
	}
	if isKnown || len(s.times) < successorSeriesMax { // a sample of the series is enough to see a round
		s.times[hash] = p
	}
	s.span = max(s.span, p.To-p.From)
	if !isOfRule {
		s.spanBesidesRules = max(s.spanBesidesRules, p.To-p.From)
	}
}

// compareTargetOf looks among the other sources' targets for the target of a series that is not in the log. An `up`
// with the labels of such a target shows that the new source is a replica. For other series, it collects the metric
// names in a sketch for each job and instance, which mayBeRenamed compares later.
func (t *Table) compareTargetOf(s *Successor, id sourceID, b Body, i int) {
	at := t.readAddress(b, i)
	if b.Series[i].IsUp() { // a replica label that highlander does not remove changes the series, but not the target
		t.hashLabels(b, i)
		if position, ok := t.targets.find(at.hash, append([]uint64{}, t.labelHashes...)); ok {
			s.isShared = s.isShared || t.targets.list[position].isScrapedBesides(id)
		}
		return
	}
	if at.Instance == "" || len(t.targets.byInstance[at.Instance]) == 0 { // a renamed target would keep its instance
		return
	}
	if at.metric.Traits().Has(holes.Report) { // all targets have the same reports
		return
	}
	// The labels point into the request's body, so the key needs copies.
	if s.names[at.Address] == nil && len(s.names) < successorSeriesMax {
		s.names[holes.Address{Job: strings.Clone(at.Job), Instance: strings.Clone(at.Instance)}] = new(nameSketch)
	}
	if names := s.names[at.Address]; names != nil {
		names.add(hashOfName(at.metric.Name))
	}
}

// isScrapedBesides reports whether any source other than the given one has scraped the target.
func (g *target) isScrapedBesides(source sourceID) bool {
	return slices.ContainsFunc(g.sources, func(p presence) bool { return p.source != source })
}

// JudgeSuccessor tells the caller whether another source may have delivered a new current source's backlog, which must
// then be cut off. Only OfUnrelated lifts the cutoff.
func (t *Table) JudgeSuccessor(s *Successor) Succession {
	id := t.sourceID(s.source)
	former := t.sourceID(s.former)
	if id == 0 || former == 0 { // the table has no ID left for them
		return NoEvidence
	}
	if s.isShared || !t.isAlone(id) { // its requests overlap with another source, or did while it was a standby
		return OfReplica
	}
	e := t.evidenceOfSuccessor(s, id, former)
	role := t.judge(id, e)
	hasFormerRound := slices.ContainsFunc(t.rows, func(r row) bool { return s.showsRoundOf(former, &r) })
	switch {
	case role == Replica: // it looks renamed, in a group that has had replicas
		return OfReplica
	case !hasFormerRound: // the log has too little of the former source for an overlap to show
		return NoEvidence
	case e.looksRenamed: // it may be a replica under new labels, or another site with the same instances
		return NoEvidence
	case role == Undecided: // more of its requests are needed
		return NeedsRound
	}
	return OfUnrelated
}

// showsRoundOf reports whether a series shows that the log has a whole round of a source, which has continued the
// series without a hole. Rules do not count if the new source shares one: it may be a replica that has not scraped yet.
func (s *Successor) showsRoundOf(source sourceID, r *row) bool {
	if s.sharesRule && r.has(isRule|isAlert) {
		return false
	}
	return r.lastBy == source && !r.has(followsHole)
}

// evidenceOfSuccessor returns what is known about a new current source that shares no series or target with another
// source. The evidence is complete once its requests span about a round, so that an overlap would have shown.
func (t *Table) evidenceOfSuccessor(s *Successor, id, former sourceID) evidence {
	wasFilled := slices.ContainsFunc(t.rows, func(r row) bool { return s.showsRoundOf(id, &r) && r.has(isMixed) })
	if wasFilled { // it was found to be unrelated while it was a standby
		return evidence{isComplete: true}
	}
	span := s.span
	if s.sharesRule { // it may be a replica that has not scraped yet, so only its other series count
		span = s.spanBesidesRules
	}
	return evidence{
		looksRenamed: t.mayBeRenamed(s, id, former),
		isComplete:   span >= t.source(former).usualRound()*7/8,
		ups:          s.ups,
	}
}

// mayBeRenamed reports whether the new source may scrape another source's target under other labels: both have the same
// instance and mostly the same metric names. It is false for senders without names, which may be unrelated sites, and
// any two sites have a localhost:9100.
func (t *Table) mayBeRenamed(s *Successor, id, former sourceID) bool {
	if t.source(id).isUnnamed || t.source(former).isUnnamed {
		return false
	}
	for address, names := range s.names {
		for _, position := range t.targets.byInstance[address.Instance] {
			g := &t.targets.list[position]
			// If relabelling drops `up`, the target is another source's if a current source has written it.
			isOfOther := g.isScrapedBesides(id) || !g.hasScrapes() && g.currentSentUpTo != never
			if isOfOther && g.names.isMostlyLike(names) {
				return true
			}
		}
	}
	return false
}
