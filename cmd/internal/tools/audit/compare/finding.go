package compare

import "slices"

// Kind says in what the storage differs from a server.
type Kind string

// The faults of a storage.
const (
	Missing Kind = "missing" // a server has samples where the storage has a hole
	Waiting Kind = "waiting" // the same, in a period that is still in a backlog
	// Absent are series that the storage lacks from their start, although it has their job. Either the rules were
	// others then, or it has refused them.
	Absent Kind = "absent"
	// MissingUnderOtherLabels is a hole in or beside a period that is stored under other labels. It is not known which
	// labels its samples had, so it stays.
	MissingUnderOtherLabels Kind = "missing_under_other_labels"
	Twice                   Kind = "twice"       // an interval has samples of two senders
	FalseReset              Kind = "false_reset" // a counter falls, and no server saw that
	// Skipped is a hole in a gap that an operator has skipped or acknowledged.
	Skipped Kind = "skipped"
	// Pushed are samples that an application has pushed to a standby, and not to the current server.
	Pushed Kind = "pushed_to_standby"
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
	OtherLabels   Kind = "other_labels"   // the storage has the samples under the labels that they had then
	Deduplicated  Kind = "deduplicated"   // the storage keeps one sample of each interval, and has kept another one
	LeftOut       Kind = "left_out"       // series of a gap that the storage lacks beside that gap too
	JustScraped   Kind = "just_scraped"   // the newest samples of a series with old timestamps
	Unrelated     Kind = "unrelated"      // holes that a refill sees only because it looks back for the beginning of a loss
	Repeated      Kind = "repeated"       // the storage shows the very same sample more than once
)

// Faults lists the kinds that are faults.
var Faults = []Kind{Missing, Waiting, Absent, MissingUnderOtherLabels, Twice, FalseReset, Skipped, Pushed}

// IsFault says whether a storage with such a finding is incomplete or wrong.
func (k Kind) IsFault() bool { return slices.Contains(Faults, k) }

// Finding is a run of samples of one series, all of one kind.
type Finding struct {
	Kind   Kind
	Reason Reason  // why it is not sent; empty if the kind says that
	Series *Series // of a server
	Period Period
	Count  int
	// IsDoubtful says that missing samples are a standby's, or of a histogram that a stored scrape lacks. The other
	// series of their scrapes may forbid them.
	IsDoubtful bool
	// IsOfUnread says that the stored scrapes which lack a standby's Buckets are those of a server that is not read. No
	// view shows whether that server named them differently, or whether they were lost.
	IsOfUnread bool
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
	Absences []Absence // in which the fills lie
	Ends     []End
	Checked  []Checked
	// Withheld has the scrapes that would mend a hole, and must not.
	Withheld map[Scrape]Kind
}

// Absence is a stretch in which the storage has no sample of a series under today's labels, and a server has some that
// would mend it.
type Absence struct {
	Series   *Series // of Server
	Server   int
	Versions []*Series // of all servers
	Stored   []Sample  // all that are in view, under today's labels
	Period   Period    // from the first to the last sample that a server has in the stretch
	Lacking  Period    // from the first to the last one that would mend it
	// IsStoredBefore and IsStoredAfter say whether the view shows the ends of the stretch.
	IsStoredBefore, IsStoredAfter bool
	HasSubstitute                 bool // a part of it is stored under other labels
}

// End is a stale marker that belongs after a stored sample. Raw samples do not show whether the storage has it.
type End struct {
	Series *Series
	Marker Sample
	Latest int64 // the storage may have a replica's marker instead, which scrapes up to an interval later
	Until  int64 // the time of the next sample, or one far ahead
}

// Scrape names one scrape of a site.
type Scrape struct {
	target *target
	server int
	time   int64
}

// Checked is a series that has samples in the period.
type Checked struct {
	Series   *Series // of a server
	Samples  int     // of the server that has the most
	IsStored bool    // the storage has any
	Stored   int     // the timestamps that the storage has in the period
}

// runBreak is the pause after which a finding of a series is a new one.
const runBreak = minute

// addFinding adds that of one sample to the findings.
func (r *Result) addFinding(f Finding) {
	if n := len(r.Findings); n > 0 {
		last := &r.Findings[n-1]
		isAlike := last.Kind == f.Kind && last.Reason == f.Reason && last.Series == f.Series
		if isAlike && last.Period.Widen(runBreak).Overlaps(f.Period) {
			last.Period = last.Period.Union(f.Period)
			last.Count++
			last.IsDoubtful = last.IsDoubtful || f.IsDoubtful
			last.IsOfUnread = last.IsOfUnread || f.IsOfUnread
			return
		}
	}
	r.Findings = append(r.Findings, f)
}
