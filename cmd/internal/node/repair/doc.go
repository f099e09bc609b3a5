// Package repair builds a new data directory from what is left of a damaged one, for a node without a cluster.
//
//	read the newest intact snapshot and the intact entries ─▶ what was accepted, and who still needs it     survey.go
//	write a new log: destinations, dead letters, the accepted batches, cursors, pins and weights            rebuild.go, cursors.go
//	note which samples are missing, for the status                                                          loss.go
//	move the old files aside, and the new ones in                                                           repair.go
//	at the next start, add a configured destination that only a lost entry had named                        complete.go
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
//	survey          what can still be read from the damaged directory
//	state           the replicated state machine (package fsm), which every node builds from the log
//	exact           describes the survey's state as long as no entry after its snapshot is lost
//	batch           one log entry with samples of one request
//	late batch      a batch that enters the log after newer samples of its group, as those of a refill do
//	group           the sources of one tenant that scrape the same targets; usually an HA pair
//	source          one Prometheus server, or another remote-write sender
//	current source  the source of a group whose samples are sent to the storage
//	switchover      a change of a group's current source, which begins a new epoch
//	fill            a sample of another source that is stored because the current source has none for that time
//	pin, promote    commands that make a source current; a pinned source stays current even if it is silent
//	weight          a source's priority in the choice of the current source
//	destination     an entry in highlander's remote_write, which writes to one storage
//	backlog         the samples that a destination has not delivered yet
//	cursor          a destination's position in the log, which passes a batch when it has finished with it
//	lane            a separate cursor for a tenant, a group or the late samples; see fsm.Destination.Tenants
//	dead letter     samples that a storage has refused permanently, kept with the storage's response
//	replay          sending a part of the log to a destination again
//	hold            a part of the log that is kept for a replay, because a storage refused its samples as too old
//	retention       how long, and in how much space, the log keeps delivered samples for replays
//	gap             a period whose samples are missing. The type gap, however, is a run of lost entries
//	feature level   the format version that all nodes have agreed on; fsm.Level5 is level 5
//	lost entry      an entry of the old log that is missing or cannot be read
//	whole           describes an entry or a snapshot that is intact
//	main cursor     the cursor that delivers all batches for which a destination has no lane
//	move            a command that advances a cursor, and counts what became of the samples that it passes
//	deferred        describes a batch that the main cursor has passed without delivering it, leaving it to a lane
//	overtaken       describes a part of a backlog that newest_first has sent newer samples ahead of
//	builder         the writer of the new log. Its field old is the survey, and its field state is the new log's state
//
// # Invariants
//
//	REP-1  Every intact batch that was accepted is in the new log.
//	REP-2  A destination passes a batch only if it had passed it before the first lost entry. Everything that
//	       was delivered after that entry is sent again.
//	REP-3  The old files are only moved, and only after the new ones are durable. No node starts on a mixture of both.
package repair
