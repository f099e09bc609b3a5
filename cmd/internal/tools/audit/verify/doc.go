// Package verify finds the samples that the servers have and a storage does not. Package replicas
// determines what is compared with what, walk reads the data, and compare and absence judge it. This
// package connects them and collects the results:
//
//	checker.go  the options, and the parts of a run
//	backlog.go  what is still in transit
//	gaps.go     what the cluster knows to be missing
//	verify.go   which series are checked
//	tally.go    findings, merged into periods
//	reasons.go  why samples are not sent
//	report.go   the report
//	record.go   the part of the report that is sent to the cluster
//	plan.go     the periods that a refill reads
//	refill.go   sending the fills for those periods
//	markers.go  the stale markers that were lost
//	shown.go    whether the storage returns all that was sent
//	body.go     fills as remote-write bodies
package verify
