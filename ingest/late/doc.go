// Package late stores samples of a standby although the log already has newer samples of their group: a replica's
// samples of a gap, old samples of series that the group does not have (imports), and whatever a sender without a
// replica sends out of order. DECISIONS.md has the reasons.
//
// Closer and Imports have the rules. They read scanned bodies and return decisions, with no lock, clock or I/O. Writer,
// in the files batch_*.go, works in the background on the leader. It reads the standby buffer and the log for the
// rules, and writes each chosen sample once, in a late batch.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - edges (of a gap): each series' samples before and after it. The gap's reach is the gap plus the time by which
//     a single target's edges may lie further out.
//   - close: to record that a part of a gap is no longer missing. The command `refill` can restore the rest.
//   - before and after: in a series, its nearest samples in the log on each side of the gap, if they exist.
//   - Closer: chooses one standby's samples for a gap, in three passes over its requests. Survey learns about the
//     series, Judge gives each scrape a verdict, and Take selects the samples.
//   - step: the measured interval of one series.
//   - target: the series that are scraped together, identified by their `up`. A report is a scrape_… series.
//   - objection: a reason not to store a sample. The verdict on a scrape is its objection, or that it has none.
//   - listed request: a buffered request of which the Writer keeps a summary. A table shows the Writer the requests
//     that it has decoded. hasLate marks a request with samples that the table has left for late batches.
//   - cycle: one pass of the Writer over the requests of one source.
//   - search: one pass over the recent log, for a limited number of series or samples.
//
// # Invariants
//
//   - LAT-1: a series gets late samples for a gap only if the log has a later one. The table of fills takes only samples
//     that are newer than the log's, so the two never write the same sample.
//   - LAT-2: a late sample keeps half of its series' interval away from the log's samples on both sides.
//   - LAT-3: a counter does not fall at an edge of a gap, unless it was reset there.
//   - LAT-4: a scrape with an `up` is taken whole or not at all, and so is each histogram.
//   - LAT-5: a period is closed only if no target that the log has on both sides lacks it.
package late

import "github.com/highlander-io/highlander/internal/wire"

// Body is a scanned request or batch.
type Body struct {
	*wire.Request
	Hashes []uint64 // from wire.Request.AppendHashes
	// IsStored reports whether a late batch already has a sample, so that Take must skip it. It may be nil.
	IsStored func(series uint64, ms int64) bool
}

// hasSamples reports whether series i is valid and has samples.
func (b Body) hasSamples(i int) bool {
	return b.Series[i].Reason == "" && b.Series[i].Counts.Samples() > 0
}
