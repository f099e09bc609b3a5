// Package refusal finds out which samples of a refused request a destination does not want. Find takes the request and a way to send, and
// returns an outcome; it keeps no state.
//
//	refused for what is in it   halves, between groups, then jobs, then series, side by side
//	refused for its time        ranges of hashes side by side, each in the order of the log, batch by batch
//	refused as too old          one sample tells for all that are older
//	refused, but partly stored  halves; when they are refused as repeated, only the newest record of each series
//	limited (429)               halves, until the destination accepts that many at once; nothing is refused by a limit
//
// Invariants:
//
//   - REF-1: a record that is not among the refused ones was accepted. If a destination stores a part of a refused request, this is not
//     certain: one fault can hide another, and the newest record of a series decides for the older ones.
//   - REF-2: records of one series are sent in the order of the log.
//   - REF-3: nothing is decided about a destination that takes nothing.
//   - REF-4: the samples of one group are not refused because of what another one has sent.
package refusal
