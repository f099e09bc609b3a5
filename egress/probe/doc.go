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
// Package send has one more kind, which is not a real sample: the age probe, which tests whether a time is too old.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - waiting: not yet passed by the lane's cursor.
//   - window: the storage's out-of-order window, which it measures back from its newest sample.
//   - reference: a delivered sample that is kept to be sent as a repeat. Its successor is a newer delivered sample of
//     its series, without which a repeat would not be out of order.
//   - scope, database: the floats or the histograms of one tenant, for which a window is confirmed separately.
//   - span: the longest time between two samples of one series in a request.
//   - near, far: a batch is far if it is so much newer that its samples could make the waiting ones too old.
//   - churning job: one that keeps getting new series which the storage refuses; it is no longer searched.
//   - check: a probe that tests the claim, together with the function that learns from its response (type Check).
//   - confirmed window: the greatest age, measured back from the storage's newest sample, at which a window test's
//     repeat was accepted.
//   - reach: which later samples of a refused series may be sent ahead of their turn (type Reach).
package probe
