// Package cutoff finds the time of each series' newest sample in the log when its group switches over. The new source's
// samples up to that time, plus the clock skew guard, are deduplicated.
//
//	build.go     Builder: takes the series from the group's table of fills, and any others from the log
//	series.go    the hash table that holds the series
//	cutoffs.go   Cutoffs, and the cutoff of one series
//	request.go   the cutoffs for the series of one request
//	unlogged.go  the cutoff of series that the log lacks
//	renamed.go   series that the log has under other labels
//	pushed.go    series that both sources receive, perhaps out of order
//	gap.go       the largest gap between the two sources
//
// # Terms
//
//   - group: the Prometheus servers whose samples are deduplicated against each other, usually an HA pair.
//   - source: one sender in a group. The current source's samples are stored; the other sources are standbys.
//   - switchover: a standby (the new source) replaces the current source (the former source). An epoch is the time
//     between two switchovers.
//   - log: the Raft log of accepted samples, which are then sent to the storage. A batch is an entry with samples.
//   - cutoff: the time up to which the new source's samples of a series are dropped. A series that is missing from the
//     recent log (an unlogged one) usually gets the default cutoff, Cutoffs.others.
//   - guard (clock skew guard): how far the clocks of two sources may differ.
//   - backfill: writes the requests that were buffered while the new source was a standby. Later requests are live.
//   - table (of fills): package fill's record of each series' newest sample. It stores standbys' samples in order.
//   - import: old samples that were sent to a standby only, and are stored out of order, as a late batch.
//   - path: one of several routes by which a server sends the same samples. Each path is a source of its own.
//   - shard: one of a sender's parallel remote_write queues. Each sends its own series, in order.
//   - address: the job and instance of a series.
//   - pushed series: one that an application sends to both servers, so that both have identical samples.
//   - none: a sentinel time before all samples. As a cutoff, it drops nothing.
//   - backlog: old samples that a source sends after an outage, possibly after its newer ones.
//   - entry (of a series): the time of its newest sample in the log, the fingerprint and flags, packed into the type
//     newest. It is zero for an unlogged series.
//   - fingerprint: a short hash of the value of a series' newest sample in the log, to recognize a copy of that sample.
//   - gap: the time between the former source's last sample of a series and the new source's first.
package cutoff
