// Package legacy converts a data directory of release 0.1.0 (commit 79c27bd) to the format of feature level 1. It has
// the only readers of that release's entries, snapshots, term and vote. Its segments and node.json need none.
//
//	Convert        write the new files beside the old ones, then swap them       convert.go
//	copyLog        which snapshot to begin with; replay the log, copy it         log.go
//	translator     one old entry becomes one new entry                           entry.go
//	convertState   the state of an old snapshot becomes a level 1 snapshot       state.go
//	readSnapshots, readVote: the old files                                       files.go
//
// # Three nodes
//
// The nodes of a cluster stop at different indexes, with different snapshots, and each converts its directory alone.
// Raft takes two entries with the same index and term for equal, so:
//
//   - Each entry keeps its index, term and type. Term and vote stay. Entries that were not committed stay uncommitted.
//   - A new entry depends only on the old entry and on the state before it, which is the same on every node that has
//     the entry. That state is known from the oldest snapshot on. Entries up to that snapshot are left out: every
//     destination has them.
//   - Today's state machine recognizes a repeated request by other rules. So the old rule decides: a batch that was a
//     duplicate becomes a command that counts it as one, and all other batches lose their request ID.
//   - A snapshot is written only where the old release had one, because only there entries are known to be committed.
//     The replayed state must have the cursors, backlogs and current sources of that snapshot.
//
// So all nodes reach the same verdicts, sources, cursors, counters and dead letters, whichever snapshot they begin with.
// An old snapshot lacks a few estimates that replay computes, and these may differ between nodes: the marks of the
// retention floor, the usage of the log by group, and the boundary of a switchover. Apply decides nothing by them.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//	replay   here: applying the old log's entries to a new state
//	verdict  the state's decision about a batch, such as accepted or duplicate
//	staging  the subdirectory that holds the new files until they replace the old ones
//	mark     a record of a batch's index, time and position in bytes, from which the state finds what to retain
//	vote     Raft's current term and last vote: in the file "vote" in 0.1.0, and in raft.db since then
package legacy
