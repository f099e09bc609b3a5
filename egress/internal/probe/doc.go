// Package probe remembers how a destination has responded, and chooses probes: samples that are sent only to learn more
// about it. It sends nothing itself. Each probe is one real sample whose outcome is not counted. There are six kinds:
//
//	single     of a refused request: is it refused as the whole was? (payload.Contents.Single)
//	recheck    the same after an unknown outcome: does an ingester still fail?
//	neighbour  the first waiting sample of another tenant or group: is the failure theirs too?
//	ahead      a later sample of the same group, while the destination refuses everything
//	repeat     a sample that is delivered already: does the destination accept repeats, and is its window as claimed?
//	step       a later sample of a repeat's series, within the window that is confirmed: the repeat then shows more
package probe
