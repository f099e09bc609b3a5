// Package walk reads a group in pieces, to limit memory use, and passes each piece on to be compared and judged.
//
//	walk.go      time in windows of an hour at most
//	window.go    one window, with all its series `up`
//	sample.go    a series of each metric of each job
//	overview.go  the check of `up` and that sample
//	slices.go    all series of a window, a part at a time
//	large.go     an instance that is too large for one slice
package walk
