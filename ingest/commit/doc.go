// Package commit writes into the Raft log: the batches of requests, commands, and the counts of samples that are in no
// batch. It decides nothing about samples.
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
