// Package cutoff says what the log had of each series when its group switched over. The new source's samples up to that
// time are deduplicated.
//
//	build.go     Builder: takes the series from the group's table of fills, and from the log those that the table lacks
//	series.go    the one list that has them
//	cutoffs.go   Cutoffs, and the cutoff of one series
//	request.go   the cutoffs for the series of one request
//	unlogged.go  the cutoff of series that the log lacks
//	renamed.go   series that the log has under other labels
//	pushed.go    series that both sources receive, perhaps out of order
//	gap.go       the largest gap between the two sources
package cutoff
