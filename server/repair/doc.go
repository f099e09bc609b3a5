// Package repair builds a new data directory from what is left of a damaged one, for a node without a cluster.
//
//	survey.go   reads the newest intact snapshot and the intact entries: what was accepted, who needs it, what is missing
//	rebuild.go  writes a new log: destinations, dead letters, the accepted batches, cursors, pins and weights
//	repair.go   swaps the files; at the next start, adds a configured destination that only a lost entry had named
//
// The log is rebuilt, not patched. Its commands depend on each other: after a lost batch no later cursor would add
// up, and after a lost switchover the state would reject every later batch of the group. As a result, the counters
// and the history of switchovers start over with the batches in the new log. A running replay is cancelled, and
// buffered requests of standbys are discarded.
//
// If the entries that name the destinations are lost, the command asks for the node's --config.file or
// --remote-write.url. If only one of several is lost, the next start rewrites the log with a backlog for it.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//	survey      what can still be read from the damaged directory
//	exact       describes the survey's state as long as no entry after its snapshot is lost
//	lost entry  an entry of the old log that is missing or cannot be read
//	whole       describes an entry or a snapshot that is intact
//	move        a command that advances a cursor, and counts what became of the samples that it passes
//	deferred    describes a batch that the main cursor has passed without delivering it, leaving it to a lane
//	builder     the writer of the new log. Its field old is the survey, and its field state is the new log's state
//
// # Invariants
//
//	REP-1  Every intact batch that was accepted is in the new log.
//	REP-2  A destination passes a batch only if it had passed it before the first lost entry. Everything that
//	       was delivered after that entry is sent again.
//	REP-3  The old files are only moved, and only after the new ones are durable. No node starts on a mixture of both.
package repair
