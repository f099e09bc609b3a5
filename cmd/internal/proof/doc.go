// Package proof says what is proven of a storage, which findings are open, and what is to be checked next. A run of verify
// reports only what it has seen, and the replicated state only keeps what this package makes of that.
//
//	run.go       what a run has seen, and which runs count
//	proof.go     reading a proof from the state, and changing it there
//	compared.go  the time that runs have compared, and the proven period
//	findings.go  how findings begin and end
//	due.go       the period of the next scheduled run
//	periods.go   sets of periods
//
// The reasons are in ../tools/audit/DECISIONS.md.
//
// # Invariants
//
//	PRF-1  The proven period was compared by runs that no flag has narrowed, and a server of each group has scraped in it.
//	PRF-2  It has no finding, acknowledged or not, and no gap of a compared group that is not closed.
//	PRF-3  A finding ends only where a run that would have seen it does not. An acknowledged one is no problem,
//	       and hides no new finding in time that a merge has added to it.
//	PRF-4  Every list has a bound, at which less is proven, and no finding is forgotten.
package proof
