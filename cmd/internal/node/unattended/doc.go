// Package unattended runs verify and refill without a person, as verify.every and verify.refill_gaps ask. All that decides
// what is due is in the replicated state, so a new leader goes on where the last one has stopped.
//
//	facts.go       what the rules look at
//	gaps.go        which gap is due, waits or is given up, and what an attempt changes
//	schedule.go    when verify may run, and is overdue; package proof has its period
//	runner.go      the leader's loop, with one worker per destination
//	run_refill.go  the runs for gaps
//	run_verify.go  scheduled runs, and looks at findings
//	pause.go       the pauses after runs that get no further
//	child.go       one command as a child process
//
// # Invariants
//
//	UNA-1  With both keys off, or below feature level 7, no process is started.
//	UNA-2  One child per destination runs at a time. It ends with the leadership, the node's process, a change of the section, or its deadline.
//	UNA-3  A child gets the admin socket, times, selectors and a gap's ID. Of its output, only an api.Attempt is kept.
//	UNA-4  A run that waits, or that a reload or a change of leader ends, is no attempt.
package unattended
