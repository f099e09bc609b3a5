// Package commit writes into the Raft log: the batches of requests, commands, and the counts of samples that are in no
// batch. It decides nothing about samples.
//
//	log.go             Log: commands, and the outcome of proposed batches
//	batches.go         cuts a request into batches, gives them their id, and proposes them
//	compression.go     stores batches in columns or as zstd while a backlog grows
//	counters.go        Counters: deduplicated, duplicate and rejected samples, and the requests of standbys
//	standby_samples.go counts the outcomes of the standbys' samples
//	late.go            writes late batches
//	watcher.go         Watcher: shows the proposed samples to package gaps
//
// # Terms
//
//   - group: the sources of one tenant that scrape the same targets, usually an HA pair.
//   - source: one Prometheus server, or another remote-write sender.
//   - current source: the source whose samples are stored. The other sources of its group are standbys.
//   - standby buffer: the standbys' recent requests, which are kept on disk. A live request has not gone through it.
//   - switchover: a change of the current source. It begins the group's next epoch.
//   - backfill: writing the new current source's buffered requests to the log after a switchover.
//   - fill: a standby's sample that is stored because the current source has none for that time (a hole).
//   - table: the leader's record of each series of a group, from which it decides on fills.
//   - postponed sample: a stale marker or `up` = 0 of the current source that waits for a standby's scrape, which may
//     replace it. The log gets a copy of it for the next leader.
//   - batch: an entry of the Raft log (the log) with samples.
//   - to propose: to hand an entry to Raft. The entry is durable only once it is committed.
//   - part: the body of one batch. A large request is cut into several parts.
//   - late batch: a batch with samples that are older than samples of its group that the log already has.
//   - command: a log entry other than a batch.
//   - excerpt: samples that were taken out of a request and are written separately, such as fills.
//   - gap: a period for which a group has no samples. Late batches can close it.
//   - destination: a remote storage to which highlander sends the samples in the log.
//   - backlog: the batches that a destination has not delivered yet.
//   - deduplicated sample: a sample that is left out because another source has delivered its series for that time.
//   - duplicate: a repeat of a request that the log already has, which is recognized by its id.
//   - outcome of a standby's sample: whether it was stored, covered by the log, withheld or never examined.
//   - state: the replicated state of package fsm, which all nodes derive from the log.
//   - feature level: the version of the log formats that the cluster may use. fsm.Level5 is level 5.
package commit
