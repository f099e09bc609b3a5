// Package verify finds the samples that the Prometheus servers have and a storage does not, and produces the fills that
// restore them. A Checker reads each group in pieces, to limit memory use, and adds up the results in a Report.
// DECISIONS.md has the reasons. Data passes the packages in this order:
//
//	fetch     reads the servers and the storage
//	replicas  determines what is compared with what
//	verify    decides what to read (walk*.go): windows of an hour at most, and slices of a window's series
//	compare   finds the differences in each piece
//	absence   decides why a series is absent from the storage
//	refill    sends the fills through the cluster, and closes its gaps
//
// Package api/proof derives the verified time range and the open findings from all runs.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - site: servers that are compared together; a group is split into several sites if they only look like replicas.
//     A window's Site has its targets, their scrapes, and which server was current.
//   - part: the series of one instance that some matchers select, if the instance is too large for one slice.
//   - sweep: the comparison of all slices of a window.
//   - the sample: the series that are chosen to represent each metric of each job. A metric is covered at the times at
//     which one of them has data.
//   - overview: every `up` of a window, and the sample if it was read. Large groups are checked by it.
//   - tally: the results for one group, added up during a run.
//   - fault: a finding that makes the storage incomplete or wrong, such as missing or duplicate samples.
//   - end: a stale marker of a server that follows a stored sample, and may have been lost.
//   - withheld scrape: a scrape that is missing from the storage, but that a refill must not send.
package verify
