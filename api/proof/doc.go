// Package proof tracks which period of a storage is verified (Proven in the state), which findings are open, and
// what to check next. A verify run reports only its observations. This package evaluates them, and the
// replicated state stores the result.
//
// The reasons are in verify/DECISIONS.md.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - key: the hash under which a proof stores a group; 0 means several groups.
//   - selection: the series and servers that a run checks. With IsSample, some series of each metric stood for all.
//   - narrowed: a run whose flags exclude groups, series or servers.
//   - unmended: a finding that is not resolved yet.
//   - resolved: a later run would have detected the finding, and saw nothing.
//   - acknowledged: an operator has accepted the finding. It raises no problem, but its time is not verified.
//   - exact: a finding of one group that was not merged across time without a finding.
//   - compared time: the periods (spans) that runs have checked, with or without findings.
//   - verified period: the newest part of the compared time that has neither a finding nor a gap.
//   - settled: no more samples are expected for that time. The next scheduled run begins at SettledTo.
//   - schedule: SettledTo, and two more times. Runs have reached a final result up to CheckedTo, and have looked as
//     far as AwaitedTo. In between, samples were still on their way.
//   - waiting: a hole whose samples may still arrive, from the backlog or from a server.
//   - summary: the verified period, and one period that encloses the open findings.
//
// # Invariants
//
//	PRF-1  The verified period was compared by runs that no flag has narrowed, and a server of each compared group scraped
//	       in it. A group with nothing to compare is not counted.
//	PRF-2  It contains no finding, acknowledged or not, and no gap of a compared group that is not closed.
//	PRF-3  Only a run that would have detected a finding can resolve it. An acknowledged finding raises no problem,
//	       and does not hide new findings in time that a merge has added to it.
//	PRF-4  Every list is bounded. At the bound, less time counts as verified, but no finding is forgotten.
package proof
