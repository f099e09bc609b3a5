// Package merge turns the sources of a group into one stream. Packages cutoff and fill have the rules; merge feeds
// them, keeps the group's batches in order, and hands the result to package commit. No other package removes requests
// from the standby buffer. DECISIONS.md has the reasons.
//
//	write.go            a request of the current source: through the cutoffs and the table into the log
//	buffer.go           a request of a standby: into the standby buffer, and out when it is no longer needed
//	buffer_edge.go      the oldest buffered requests, which may have only the rest of a scrape
//	switchover*.go      the steps of a switchover: cutoffs, backfill, live requests, the end of the cutoffs
//	successor.go        whether the new source is a replica; backfill.go writes its buffered requests
//	table*.go           which groups have a table of series, and how it is built, fed and kept up to date
//	table_copies.go     how long the copies of postponed samples hold the log
//	fill_*.go           writes the fills that a table has chosen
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
//   - SWO-6: the log keeps the copy of a postponed sample until it has the sample or a replacement.
//     Only a hold that stays at one of its limits is abandoned, and that is counted.
package merge
