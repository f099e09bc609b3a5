// Package commit writes into the Raft log: the batches of requests, commands, and the counts of samples that are in no
// batch. It decides nothing about samples.
//
//	log.go             Log: commands, and the outcome of proposed batches
//	batches.go         cuts a request into batches, gives them their id, and proposes them
//	compression.go     stores batches in columns or as zstd while a backlog grows, and for a witness
//	counters.go        Counters: deduplicated, duplicate and rejected samples, and the requests of standbys
//	standby_samples.go counts the outcomes of the standbys' samples
//	late.go            writes late batches
//	watcher.go         Watcher: shows the proposed samples to package gaps
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - part: the body of one batch. A large request is cut into several parts.
//   - command: a log entry other than a batch.
//   - deduplicated sample: a sample that is left out because another source has delivered its series for that time.
//   - duplicate: a repeat of a request that the log already has, which is recognized by its id.
//   - outcome of a standby's sample: whether it was stored, covered by the log, withheld or never examined.
package commit
