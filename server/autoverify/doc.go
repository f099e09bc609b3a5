// Package autoverify runs verify and refill automatically, as configured by verify.every and
// verify.refill_gaps. Everything that determines which work is due is in the replicated state, so a new
// leader continues where the previous one stopped.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//	default destination  the first destination with a query URL
//	attempt              a refill run that did not just have to wait. A gap gets at most attemptsMax
//	partial run          a run without a server that is down. It verifies no time, closes no gap, and is not an attempt.
//	                     A verify run that finds nothing of a group in the storage is scheduled in the same way
//	record               what the replicated state stores about the runs for a gap (fsm.GapAttempts)
//	given up             describes a gap for which no further run is started
//	storage              in names such as storageFacts: one destination, as the target of refills
//	worker               the goroutine that runs the commands for one destination, one at a time
//	reason               what a refill run is doing, is waiting for, or has ended with (api.RefillReason)
//	pause                the backoff before the next run, which doubles while runs make no progress
//	recheck              a verify run over the period of an open finding, to see whether it is resolved
//
// # Invariants
//
//	UNA-1  With both keys off, no process is started.
//	UNA-2  One child per destination runs at a time. It ends with the leadership, the node's process, a change of the section, or its deadline.
//	UNA-3  A child gets the admin socket, times, selectors and a gap's ID. Of its output, only an api.Attempt is kept.
//	UNA-4  A run that has to wait, or is cancelled by a reload or a leader change, does not count as an attempt.
package autoverify
