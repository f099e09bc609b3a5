package api

import "time"

// Problem is something that an operator should know now. Status, page, log and the metric highlander_problem show one list of them, which
// is the same on every node:
//
//	nodeProblems, on every node ─▶ leader: with clusterProblems, one list ─▶ every node shows it
//	           (cluster.Info)                                      (its status)
//
// A node that knows no leader shows its own problems, and the problem no_majority.
type Problem struct {
	Kind     string    `json:"kind"`
	Severity string    `json:"severity"` // Critical if Effect is set, else Warning
	Since    time.Time `json:"since"`
	Text     string    `json:"text"`
	Action   string    `json:"action"`
	// Detail has the figures, which change while the problem lasts.
	Detail string `json:"detail,omitempty"`
	// Subject is the node, destination or source that the problem is about. Text may change while a problem lasts; its kind and its subject
	// do not.
	Subject string `json:"subject,omitempty"`
	// Effect says why a problem is critical. It is empty for a warning.
	Effect string `json:"effect,omitempty"`
	// Retried is set for rejected requests whose sender keeps its samples.
	Retried bool `json:"retried,omitempty"`
	// Cause is equal for the problems of one kind that may be shown as one, and has no other meaning. A problem without
	// a cause is never merged. Nodes up to 1.12.0 neither set it nor pass it on.
	Cause string `json:"cause,omitempty"`
	// ActionPerSubject is set if Action has a command for this subject only, which must be repeated for the others.
	ActionPerSubject bool `json:"action_per_subject,omitempty"`
}

// Severities of a problem.
const (
	Critical = "critical" // writes are rejected, or data is lost or soon will be
	Warning  = "warning"
)

// Effects of critical problems.
const (
	WritesRejected = "writes_rejected"
	DataLost       = "data_lost"
	DataAtRisk     = "data_at_risk" // data will soon be lost
)

// These problem kinds have constants because other code treats them specially.
const (
	KindDiskShort      = "disk_short"
	KindDestinationGap = "destination_gap"
	KindNoMajority     = "no_majority"
	KindWithoutStandby = "group_without_standby"
)
