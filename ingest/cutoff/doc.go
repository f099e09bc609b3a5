// Package cutoff finds the time of each series' newest sample in the log when its group switches over. The new source's
// samples up to that time, plus the clock skew guard, are deduplicated.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - default cutoff: Cutoffs.others, which usually applies to a series that is missing from the recent log (an
//     unlogged series).
//   - none: a sentinel time before all samples. As a cutoff, it drops nothing.
//   - entry (of a series): the time of its newest sample in the log, the fingerprint and flags, packed into the type
//     newest. It is zero for an unlogged series.
//   - fingerprint: a short hash of the value of a series' newest sample in the log, to recognize a copy of that sample.
//   - gap: the time between the former source's last sample of a series and the new source's first.
package cutoff
