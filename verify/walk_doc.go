// This part of verify reads a group in pieces, to limit memory use, and passes each piece on to be compared and judged.
//
//	walk.go      time in windows of an hour at most
//	window.go    one window, with all its series `up`
//	sample.go    a series of each metric of each job
//	overview.go  the check of `up` and that sample
//	slices.go    all series of a window, a part at a time
//	large.go     an instance that is too large for one slice
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - site: the targets of a window, their scrapes, and which server was current.
//   - part: the series of one instance that some matchers select, if the instance is too large for one slice.
//   - sweep: the comparison of all slices of a window.
//   - sample: as in "the sample": the series that are chosen to represent each metric of each job.
//   - covered: said of a metric at the times at which a series of the sample has data.
//   - overview: every `up` of a window, and the sample if it was read.
//   - withheld scrape: a scrape that is missing from the storage, but that a refill must not send.

package verify
