// Package compare finds the differences between a storage and the servers of a group. It does no I/O: it
// takes samples, and returns findings and the samples that fix them (fills). `verify` reports the
// findings, and `refill` sends the fills.
//
// Servers scrape at different moments, so the package compares holes rather than timestamps. Among replicas the current
// server determines which series exist and how they are labelled, and another server supplies only what the current one
// failed to get. The package infers which server was current, because a stored sample has the timestamp of the server
// that it came from.
//
// The files, in processing order:
//
//	site.go        the targets and their scrapes, from `up`
//	current.go     which server was current, and when
//	view.go        one comparison, of some series over one period
//	scrapes.go     which scrapes of a target the storage should have
//	missing.go     which samples of a series it should have
//	counters.go    counter decreases that a refill would cause, or that are already stored
//	fills.go       what becomes of those samples: findings, fills, stale markers and absences
//	histograms.go  the last check: classic histograms and summaries stay whole
//	twice.go       intervals that are stored twice
//
// One view cannot show whether an absent series had other labels, or was filtered. The caller finds that out, with the
// rules in substitute.go, and compares again with its substitutes and verdicts. Package holes defines what counts as a
// counter, a hole and a replica.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - authoritative: said of a server whose samples all belong in the storage at a time, as the current one's do.
//   - unread server: a virtual last server, which owns the stored scrapes that no real server has.
//   - site: the targets of a group over a period, their scrapes, and a timeline of the current server.
//   - step: five seconds of the timeline.
//   - scrape: one sample of a target's `up`; it is good if it succeeded.
//   - version: what one server has of a series.
//   - place: the distances from a server's sample to its stored or filled neighbours (before, after).
//   - plan: the decision on each scrape of a target: stored, chosen for a hole, withheld, or covered by another
//     server's.
//   - gap: a time in which no scrape of any target of the group is stored.
//   - due: said of a fill that no rule withholds, so that it is sent.
//   - histogram: unless called native, a classic histogram or a summary, whose series mean something only together.
//   - report series: `up` and the other series that a server itself generates for each scrape.
//   - exporter's timestamps: those that a target sets itself, as cAdvisor does; they differ from the times of `up`.
//
// # Invariants
//
//	CMP-1  A fill lies in a hole, so a storage that has the fills gets none from the next comparison.
//	CMP-2  The fills of a target at one time are of one scrape of one server.
//	CMP-3  A counter falls at a fill only if the server of that fill shows the fall itself.
//	CMP-4  What is withheld is never a fill.
//	CMP-5  No scrape is filled so that the next comparison finds an interval stored twice.
//	CMP-6  A histogram is filled with all series of the current server, or with those that are stored on one side of the hole.
package compare
