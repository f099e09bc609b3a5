// Package walk reads a group in pieces, to limit memory use, and passes each piece on to be compared and judged.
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
//   - group: the Prometheus servers that are replicas of each other, usually an HA pair.
//   - storage: the remote storage that highlander writes to.
//   - current server: the server of a group whose samples highlander forwards at a given time; any other is a standby.
//   - window: up to an hour of a group.
//   - site: the targets of a window, their scrapes, and which server was current.
//   - slice: the series of some instances in a window, which are read and compared at once.
//   - part: the series of one instance that some matchers select, if the instance is too large for one slice.
//   - sweep: the comparison of all slices of a window.
//   - sample: as in "the sample": the series that are chosen to represent each metric of each job.
//   - covered: said of a metric at the times at which a series of the sample has data.
//   - overview: every `up` of a window, and the sample if it was read.
//   - view: some series of the servers and the storage over one period, compared at once.
//   - margin: the time that is read, but not judged, on both sides of a period.
//   - weight: the memory that series need, in units of one float sample.
//   - judge: decides whether a series that is absent from the storage was lost, filtered or relabelled.
//   - refill: a run that sends the storage the samples that only the servers have.
//   - finding: a run of samples of one series that differ from the storage in the same way.
//   - verdict: the judge's decision whether the samples of an absence may be sent.
//   - absence: a stretch of time in which a server has a series, and the storage has none of its samples.
//   - withheld scrape: a scrape that is missing from the storage, but that a refill must not send.
package walk
