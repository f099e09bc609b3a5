// Package gaps finds the periods of sample time in which no samples of a group were accepted, and records them in the
// replicated list of gaps.
//
//	scrapes.go  reads the times of the scrapes from a request on its way into the log
//	interval.go learns a group's usual interval from a few of its series
//	group.go    the gaps between these times: provisional while shards may catch up, then final
//	finder.go   all groups of one leadership, and the commands
//
// If a group has `up`, its times are used, because exporters' own timestamps would hide gaps. A sender without a
// regular interval has no gaps.
//
// The state has each group's interval and provisional gaps, so a healthy group costs no entry in the log. The next
// leader resumes from these, at the group's newest accepted sample.
package gaps
