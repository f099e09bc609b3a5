// Package verify finds out what a storage lacks of what its servers have. Package replicas says what is compared with
// what, walk reads it, and compare and absence judge it. This package connects them, and has the results:
//
//	checker.go  the options, and the parts of a run
//	backlog.go  what is still on its way
//	gaps.go     what the cluster knows to be missing
//	verify.go   which series are checked
//	tally.go    findings, merged into periods
//	reasons.go  why samples are not sent
//	report.go   the report
//	record.go   what the cluster is told of it
//	plan.go     the periods that a refill reads
//	refill.go   their fills
//	markers.go  the stale markers that were lost
//	shown.go    whether the storage returns all that was sent
//	body.go     fills as remote-write bodies
package verify
