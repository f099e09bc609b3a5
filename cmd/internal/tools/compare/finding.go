package compare

import (
	"slices"
	"sync"

	"github.com/prometheus/prometheus/model/labels"
)

// Kind says in what the storage differs from a server.
type Kind string

// The faults of a storage.
const (
	Missing Kind = "missing" // a server has samples where the storage has a hole
	Waiting Kind = "waiting" // the same, in a period that is still in a backlog
	// Absent are series that the storage lacks from their start, although it has their scrapes. Either the rules were
	// others then, or it has refused them.
	Absent     Kind = "absent"
	Twice      Kind = "twice"       // an interval has samples of two senders
	FalseReset Kind = "false_reset" // a counter falls, and no server saw that
)

// The differences that are no fault.
const (
	StandbyRules  Kind = "standby_rules"  // alerts, rule results and other series of no target, of a standby
	StandbySeries Kind = "standby_series" // series of a shared target that the current server did not have
	Renamed       Kind = "renamed"        // a target that the current server had under other labels
	Buckets       Kind = "buckets"        // buckets of a target whose buckets the current server names differently
	FailedScrape  Kind = "failed_scrape"  // up = 0 and its like, of a server that alone failed
	TargetEdge    Kind = "target_edge"    // a standby's scrapes just as a target begins, ends or fails
	OtherValues   Kind = "other_values"   // the servers have different values of a counter
	Repeated      Kind = "repeated"       // the storage shows the very same sample more than once
)

// IsFault says whether a storage with such a finding is incomplete or wrong.
func (k Kind) IsFault() bool {
	return slices.Contains([]Kind{Missing, Waiting, Absent, Twice, FalseReset}, k)
}

// Finding is a run of samples of one series, all of one kind.
type Finding struct {
	Kind   Kind
	Series *Series // of a server
	Period Period
	Count  int
	// IsDoubtful says that missing samples are a standby's. The other series of its scrapes may forbid them.
	IsDoubtful bool
}

// Fill has samples of a server that belong in the storage, with their stale markers.
type Fill struct {
	Server  int
	Series  *Series
	Samples []Sample
}

// Result is the outcome of a comparison.
type Result struct {
	Findings []Finding
	Fills    []Fill
	Checked  []Checked
	Samples  int // of all that were checked
}

// Checked is a series that has samples in the period.
type Checked struct {
	Series   *Series // of a server
	Samples  int     // of the server that has the most
	IsStored bool    // the storage has any
}

// runBreak is the pause after which a finding of a series is a new one.
const runBreak = minute

// note adds a sample to the findings.
func (r *Result) note(kind Kind, series *Series, t int64, isDoubtful bool) {
	if n := len(r.Findings); n > 0 {
		last := &r.Findings[n-1]
		if last.Kind == kind && last.Series == series && last.Period.Widen(runBreak).Has(t) {
			last.Period = Period{min(last.Period.From, t), max(last.Period.To, t+1)}
			last.Count++
			last.IsDoubtful = last.IsDoubtful || isDoubtful
			return
		}
	}
	r.Findings = append(r.Findings, Finding{kind, series, Period{t, t + 1}, 1, isDoubtful})
}

// Memory carries from one period to the next whether a series is absent. The middle of a long hole does not show that.
// The zero value is ready, and several comparisons may use it at once.
type Memory struct {
	mu          sync.Mutex
	now, before map[uint64]bool
}

// Turn begins the next period, and forgets all but the last one.
func (m *Memory) Turn() { m.before, m.now = m.now, nil }

func (m *Memory) recall(series labels.Labels) (isAbsent, isKnown bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if isAbsent, isKnown = m.now[series.Hash()]; isKnown {
		return isAbsent, true
	}
	isAbsent, isKnown = m.before[series.Hash()]
	return isAbsent, isKnown
}

func (m *Memory) keep(series labels.Labels, isAbsent bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.now == nil {
		m.now = map[uint64]bool{}
	}
	m.now[series.Hash()] = isAbsent
}
