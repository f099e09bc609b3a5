// Package probe remembers how a destination has responded, and chooses probes: samples that are sent only to learn more
// about it. It sends nothing itself. Each probe is one real sample whose outcome is not counted. There are six kinds:
//
//	single     of a refused request: is it refused as the whole was? (payload.Contents.Single)
//	recheck    the same after an unknown outcome: does an ingester still fail?
//	neighbour  the first waiting sample of another tenant or group: is the failure theirs too?
//	ahead      a later sample of the same group, while the destination refuses everything
//	repeat     a sample that is delivered already: does the destination accept repeats, and is its window as claimed?
//	step       a later sample of a repeat's series, within the window that is confirmed: the repeat then shows more
//
// # Terms
//
//   - batch: one write request of a source, stored as an entry of the Raft log.
//   - group: the Prometheus servers (sources) of one tenant that scrape the same targets, such as an HA pair.
//   - destination: a remote-write endpoint to which the log is delivered; the storage is the database behind it.
//   - cursor: the log index up to which a lane has dealt with its batches; a cursor command is the log entry that moves
//     it.
//   - lane: one cursor of a destination with its own delivery. The common lane sends the live samples. An isolated lane
//     serves one failing or large tenant, or one failing group. Other lanes send a replay, an overtaken part or the
//     late batches.
//   - stretch: the part of the log that is planned into requests at once.
//   - piece: a body with samples of one group, such as a batch; a request consists of one or more pieces.
//   - waiting: not yet passed by the lane's cursor.
//   - window: the storage's out-of-order window, which it measures back from its newest sample.
//   - claim: the window that the configuration states. It is contradicted once a repeat within it is refused.
//   - jump: the cursor skips a backlog so that new samples go first (newest_first); that backlog is then overtaken.
//   - reference: a delivered sample that is kept to be sent as a repeat. Its successor is a newer delivered sample of
//     its series, without which a repeat would not be out of order.
//   - scope, database: the floats or the histograms of one tenant, for which a window is confirmed separately.
//   - window test: alternating repeats and steps that confirm the window before a jump.
//   - span: the longest time between two samples of one series in a request.
//   - scout: one series that is sent before the rest of its request, to test repeats over that request's span.
//   - near, far: a batch is far if it is so much newer that its samples could make the waiting ones too old.
//   - search: dividing a refused request to find the refused series.
//   - crowded job: one with so many refused series that it cannot be searched in every request.
//   - churning job: one that keeps getting new series which the storage refuses; it is no longer searched.
//   - dead letter: refused samples that are kept in the log, so that an operator can inspect or retry them.
//   - check: a probe that tests the claim, together with the function that learns from its response (type Check).
//   - confirmed window: the greatest age, measured back from the storage's newest sample, at which a window test's
//     repeat was accepted.
//   - reach: which later samples of a refused series may be sent ahead of their turn (type Reach).
//   - class: what is known about a series, such as that it was refused for its timestamps; see verdict.Class.
package probe
