// Package verify has the work of the commands `verify` and `refill`. It reads servers and a storage through package
// fetch, in pieces that bound its memory, and lets package compare judge each piece.
//
//	options.go  what the command line and a node say
//	open.go     which entry of remote_write is meant, and which servers form a group
//	naming.go   the labels that a server's series has in the storage
//	added.go    the labels that the storage adds
//	window.go   time in windows of an hour at most, each with all its series `up`
//	slices.go   a window's other series, some instances at a time
//	split.go    native histograms that a storage keeps as several series
//	verify.go   which of those are checked
//	tally.go    findings, merged into periods
//	report.go   the result
//	plan.go     the periods that a refill reads
//	refill.go   the fills of the missing periods, as remote-write bodies
package verify
