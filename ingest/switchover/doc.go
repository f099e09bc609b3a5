// Package switchover lets a new current source continue where the old one stopped.
//
//	entry in the log ─▶ FindOrStart ─▶ Run ─▶ runSwitchover ─▶ backfillSource ─▶ admitLiveRequests ─▶ endCutoffs
//
// The functions of switchover.go stand in this order. FindOrStart reads the replicated state, and starts each switchover that it has not
// seen before. Run calls cutoffs.go, which builds the cutoffs of all new switchovers in one pass over the log. Package ingest writes the
// buffered requests into the log (Deps.Backfill). figures.go counts what the group's history shows, and measures the gap between the two
// sources.
//
// # Invariants
//
//   - SWO-1: the samples of each series of the new source go into the log in the order in which they were sent. Buffered requests come
//     first, then live ones. Two buffered requests that share a series are never proposed at the same time.
//   - SWO-2: no sample at or below the cutoff of its series is accepted until the cutoffs end. Each leader builds them anew from the log
//     and its options.
//   - SWO-3: the cutoffs end when the newest sample of each live request has been above all of them for the margin.
//   - SWO-4: a switchover holds the log for a limited time, whatever its source sends. After that, a new leader takes the old source's
//     newest sample as the cutoff of all series.
package switchover
