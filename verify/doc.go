// Package verify finds the samples that the servers have and a storage does not. Package replicas
// determines what is compared with what, walk reads the data, and compare and absence judge it. This
// package connects them and collects the results:
//
//	checker.go  the options, and the parts of a run
//	backlog.go  what is still in transit
//	buffers.go  what is delivered, but may not be stored yet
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
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - site: servers that are compared together; a group is split into several sites if they only look like replicas.
//   - tally: the results for one group, added up during a run.
//   - fault: a finding that makes the storage incomplete or wrong, such as missing or duplicate samples.
//   - sample of the series: every `up`, and a few series of each job and metric; large groups are checked by it.
//   - end: a stale marker of a server that follows a stored sample, and may have been lost.
package verify
