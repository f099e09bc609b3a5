// Package unattended runs verify and refill without a person, as verify.every and verify.refill_gaps ask. All that decides
// what is due is in the replicated state, so a new leader goes on where the last one has stopped.
//
//	facts.go     what the rules look at
//	gaps.go      which gap is due, waits or is given up, and what an attempt changes
//	schedule.go  when verify is due, and for which period
//	runner.go    the leader's loop
//	child.go     one command as a child process
//
// # Invariants
//
//	UNA-1  With both keys off, or below feature level 7, no process is started.
//	UNA-2  One child runs at a time. It ends with the leadership, with the node's process, or at its deadline.
//	UNA-3  A child gets the admin socket, times and a gap's ID. Of its output, only an api.Attempt is kept.
//	UNA-4  A run that waits, or that a change of leader ends, is no attempt.
package unattended
