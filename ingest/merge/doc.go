// Package merge merges the sources of a group into one stream. It passes the current source's requests through the
// cutoffs of a switchover and through the table of fills, and backfills a new source. It is the only package that
// removes requests from the standby buffer. Packages cutoff and fill have the rules, and package commit writes the log.
//
//	merge.go          Merger, and what it needs
//	write.go          Write: a request through the cutoffs and the table into the log
//	buffer.go         Buffer: a request into the standby buffer
//	release.go        when a buffered request may be dropped
//	switchovers.go    the open switchovers, and AwaitTurn
//	switchover_run.go the steps of a switchover: cutoffs, backfill, live requests, the end of the cutoffs
//	successor.go      whether the new source is a replica, and its backfill if not
//	spare_paths.go    completes a dead server's last scrapes from its spare paths
//	cut_off.go        reports samples that were dropped although their source is not known to be a replica
//	backfill.go       buffered requests of a new source into the log
//	tables.go         which groups have a table
//	table_build.go    lets package rebuild build tables from the log
//	table_read.go     passes the standbys' requests to a table
//	table_scans.go    passes it the requests that are already decoded
//	table_write.go    takes a request through a table; package fillbatch writes its fills
//	waiting.go        reports suspended fills, and samples that wait
//	table_wait.go     for how long a request may wait for another source
//	table_upkeep.go   the background work, which writes the fills for which the current source is overdue
//	table_ticks.go    when that work runs
//	table_status.go   what the operator and the switchover rule learn from a table
//	table_late.go     connects the tables with package latebatch
//	count.go          counts the samples of requests that leave the standby buffer
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - the group's lock: groupTable.lock, which guards the table and keeps the group's batches in order.
//   - closed table: the groupTable of a group that no longer needs a table. It is never used again.
//   - broken table: a table that may differ from the log. Its next user has it rebuilt.
//   - held sample: a standby's sample that the table keeps track of until it is known whether it becomes a fill.
//   - Own: a fill.Own, which has samples of the current source that are written apart from the rest of their request.
//   - upkeep: the background work for one table.
//   - obstacle: a reason why a request must wait briefly and then try its table again.
//   - Gate: a check that returns an error while a group's writes are rejected.
//   - MaxLag: how far the current source may lag, or how long it may lack targets, before a standby replaces it.
//
// # Invariants
//
//   - SWO-1: the samples of each series of the new source go into the log in the order in which they were sent. Buffered requests come
//     first, then live ones. Two buffered requests that share a series are never proposed at the same time.
//   - SWO-2: no sample at or below the cutoff of its series is accepted until the cutoffs end. Each leader rebuilds
//     them from the log and its options, or from a table that is known to equal the log. A sender that is shown not to
//     be a replica has no cutoffs.
//   - SWO-3: the cutoffs end when the newest sample of each live request has been above all of them for the margin.
//   - SWO-4: a switchover holds the log for a limited time, whatever its source sends, and only briefly while that may stop writes. After
//     that, a new leader takes the old source's newest sample as the cutoff of all series.
//   - SWO-5: a request that waits for a backfill, for a table or for a standby holds no decoded body.
package merge
