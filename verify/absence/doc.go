// Package absence decides why a series is absent from the storage. A server shows only its current configuration, so an
// absent series may have been filtered or relabelled at the time rather than lost. The package accesses the servers and
// the storage only through a Reader. Judge.Decide has the steps in order, and ../DECISIONS.md the reasons.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - lacking: the period of an absence that has samples to send.
//   - filter: a relabelling rule that dropped series on purpose, and may since have been removed.
//   - candidate: a stored series that may be a substitute; its likeness says how well its samples match.
//   - change: how the earlier labels of a series differ from its current ones.
//   - rewritten label: a label whose earlier value came from a rule that has been removed, and cannot be derived.
//   - relabelling: a change, with the job and the period in which it was found.
//   - ragged edge: the time at each end of a gap in which series stop or resume at different moments.
//   - side: the minutes just before or after a gap in which the group is stored; it shows what is wanted.
//   - survey: the reads around the listed gaps, from which the records are made.
//   - loss: the timestamps that a gap has lost of the series with one delay.
//   - doubtful: absent in or next to a loss, and not stored at both its edges, so that the sides must decide.
//   - stopped early: stored until some time before a gap and again right after it, as with a stuck shard of Prometheus'
//     remote write.
//   - record: what was read about one absence around one loss.
//   - family: the records of one classic histogram or summary, or of one other series.
//   - representative: one of a few series per job and metric that are queried to learn what is stored.
//   - bound: the le label of a bucket, or the quantile label of a summary; Prometheus 3 respells le="1" as le="1.0".
//   - moment: a period just long enough for a scrape of each target, used to probe the storage.
package absence
