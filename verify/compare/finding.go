package compare

import "slices"

// Kind classifies a difference between the storage and a server.
type Kind string

// The kinds that are faults of the storage.
const (
	Missing Kind = "missing" // a server has samples where the storage has a hole
	Waiting Kind = "waiting" // the same, in a period that is still in a backlog
	// Absent means that a series is missing from its very start, although its job is stored. Either the rules were
	// different at the time, or the storage refused the series.
	Absent Kind = "absent"
	// MissingUnderOtherLabels is a hole in or next to a period that is stored under other labels. It is not refilled,
	// because the labels that its samples had are unknown.
	MissingUnderOtherLabels Kind = "missing_under_other_labels"
	Twice                   Kind = "twice"       // an interval has samples of two senders
	FalseReset              Kind = "false_reset" // a counter falls, but on no server
	// Skipped is a hole in a gap that an operator has skipped or acknowledged.
	Skipped Kind = "skipped"
	// Pushed marks samples that an application pushed to a standby, but not to the current server.
	Pushed Kind = "pushed_to_standby"
	// Merged marks series of one server that differ only in a replica label, and so are stored as one series.
	Merged Kind = "merged"
)

// The kinds that are not faults.
const (
	StandbyRules  Kind = "standby_rules"   // alerts, rule results and other series without a target, from a standby
	StandbySeries Kind = "standby_series"  // series of a shared target that the current server did not have
	Renamed       Kind = "renamed"         // a target that the current server had under other labels
	Buckets       Kind = "buckets"         // buckets of a target whose buckets the current server names differently
	FailedScrape  Kind = "failed_scrape"   // up = 0 and related series, if only one server failed to scrape
	TargetEdge    Kind = "target_edge"     // a standby's scrapes just as a target begins, ends or fails
	OtherValues   Kind = "other_values"    // the servers have different values of a counter
	OtherLabels   Kind = "other_labels"    // the storage has the samples under the labels that they had then
	Deduplicated  Kind = "deduplicated"    // the storage keeps one sample of each interval, and has kept another one
	LeftOut       Kind = "left_out"        // series of a gap that are also missing next to the gap
	DroppedByMode Kind = "dropped_by_mode" // series that a server's stateless mode seems to drop
	JustScraped   Kind = "just_scraped"    // the newest samples of a series with old timestamps
	Unrelated     Kind = "unrelated"       // holes that a refill sees only because it looks back for the beginning of a loss
	Repeated      Kind = "repeated"        // the storage shows the very same sample more than once
)

// Faults lists the kinds that are faults.
var Faults = []Kind{Missing, Waiting, Absent, MissingUnderOtherLabels, Twice, FalseReset, Skipped, Pushed, Merged}

// IsFault reports whether a storage with such a finding is incomplete or wrong.
func (k Kind) IsFault() bool { return slices.Contains(Faults, k) }

// Finding is a run of samples of one series, all of one kind.
type Finding struct {
	Kind   Kind
	Reason Reason  // why it is not sent; empty if the kind says that
	Series *Series // of a server
	Period Period
	Count  int
	// IsDoubtful is set if the missing samples come from a standby, or belong to a histogram that is missing from a
	// stored scrape. Other series of the same scrapes may then rule out sending them.
	IsDoubtful bool
	// IsOfUnread is set on a Buckets finding if the stored scrapes without the standby's buckets came
	// from a server that is not read. A view cannot show whether that server named the buckets
	// differently, or whether they were lost.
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
	// Withheld holds the scrapes that would fill a hole, but must not be sent.
	Withheld map[Scrape]Kind
}

// Absence is a stretch of time in which the storage has no sample of a series under its current labels, and a server
// has samples that would fill it.
type Absence struct {
	Series   *Series // of Server
	Server   int
	Versions []*Series // of all servers
	Stored   []Sample  // all that are in view, under today's labels
	Period   Period    // from the first to the last sample that a server has in the stretch
	Lacking  Period    // from the first to the last sample that would fill it
	// IsStoredBefore and IsStoredAfter are set if the view has a stored sample before or after the stretch.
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

// Scrape identifies one scrape of a target by one server.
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

// runBreak is the longest pause between two samples of the same finding.
const runBreak = minute

// addFinding records a finding for one sample. If it continues the previous finding of the same kind, reason and
// series, it extends that finding.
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

// Reason identifies the rule that gave an absence its Kind. The values are part of the JSON reports.
type Reason string

// The reasons for sending a series within a gap.
const (
	StoredBesideGap  Reason = "stored_beside_gap"
	DelayedLoss      Reason = "delayed_loss"       // its timestamps are old, so the gap has lost earlier ones
	SkippedByRestart Reason = "skipped_by_restart" // a restarted server does not send timestamps from before its start
)

// The reasons for not sending a series.
const (
	Filtered              Reason = "filtered"
	PartlyFiltered        Reason = "partly_filtered"
	StoppedEarly          Reason = "stopped_early" // only an operator's refill sends it
	NotResumedYet         Reason = "not_resumed_yet"
	NoSide                Reason = "nothing_beside_gap"
	NoSideBefore          Reason = "nothing_before_gap"
	DismissedGap          Reason = "dismissed_gap"
	OtherBuckets          Reason = "other_buckets"
	RespelledBucket       Reason = "respelled_bucket"
	BucketOfLostDisk      Reason = "bucket_not_on_servers"
	PartialHistogram      Reason = "partial_histogram"
	LabelsChanged         Reason = "labels_changed"
	NotStoredBefore       Reason = "not_stored_before"
	BeforeRequestedPeriod Reason = "before_period"
)

var explanations = map[Reason]string{
	Filtered:              "the series, its metric or its job is also missing next to the gap",
	PartlyFiltered:        "the series begins or ends within the gap, and a filter drops other series of its metric",
	StoppedEarly:          "the series stopped minutes before the gap, because of a stuck shard or of a relabelling rule",
	NotResumedYet:         "the series has old timestamps, and has not resumed since the gap",
	NoSide:                "nothing of the group is stored next to the gap, so it is not known which series belong there",
	NoSideBefore:          "the minutes before the gap cannot be compared, so the rules of that time are not known",
	DismissedGap:          "an operator has skipped or acknowledged the gap",
	OtherBuckets:          "the histogram is stored next to the gap with different buckets",
	RespelledBucket:       "the bucket is stored next to the gap with a different spelling of its bound",
	BucketOfLostDisk:      "the stored histogram lacks the bucket, and the server that scraped it no longer has it",
	PartialHistogram:      "another series of the same histogram or summary is not sent",
	LabelsChanged:         "the job is stored under other labels at that time",
	NotStoredBefore:       "the storage has the group at that time, but has never had the series before",
	BeforeRequestedPeriod: "the hole lies before the requested period",
}

// Explain returns a clause that says why a series is not sent.
func (r Reason) Explain() string { return explanations[r] }
