package compare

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
