//go:build seams

package fsm

import "time"

// KindFuture is a kind of entry that only the next version of highlander knows.
var KindFuture = Kind(len(commands))

// SupportNextLevel is for tests of upgrades. It turns this build into the next version, which knows one more kind of entry. Call it before
// anything else.
func SupportNextLevel() {
	FeatureLevel++
	commands = append(commands, (*ClusterOp)(nil)) // any type will do, because nobody reads the content
}

// EncodeFuture returns an entry of kind KindFuture.
func EncodeFuture(now time.Time) []byte {
	entry, _ := Encode(&ClusterOp{FeatureLevel: FeatureLevel, Time: now.UnixMilli()}) // no error is possible, because the command has no text that could be wrong
	entry[1] = byte(KindFuture)
	return entry
}
