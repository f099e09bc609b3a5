// Package proof tracks which period of a storage is verified (Proven in the state), which findings are open, and
// what to check next. A verify run reports only its observations. This package evaluates them, and the
// replicated state stores the result.
//
//	run.go       what a run has seen, and which runs count
//	proof.go     reading a proof from the state, and changing it there
//	compared.go  the time that runs have compared, and the verified period
//	findings.go  how findings are opened and resolved
//	due.go       the period of the next scheduled run
//	periods.go   sets of periods
//
// The reasons are in ../tools/audit/DECISIONS.md.
//
// # Invariants
//
//	PRF-1  The verified period was compared by runs that no flag has narrowed, and a server of each group scraped in it.
//	PRF-2  It contains no finding, acknowledged or not, and no gap of a compared group that is not closed.
//	PRF-3  Only a run that would have detected a finding can resolve it. An acknowledged finding raises no problem,
//	       and does not hide new findings in time that a merge has added to it.
//	PRF-4  Every list is bounded. At the bound, less time counts as verified, but no finding is forgotten.
package proof
