// Package fill decides which samples of standbys fill the holes of a group's current source. A Table knows each series
// of one group. It reads scanned bodies and returns decisions; package merge reads the standby buffer and the log for
// it, and writes the fills. A Table has no lock, no clock and no I/O.
//
//	request of a standby ─▶ Hold ─▶ held samples ─┬▶ Admit: the current source's next scrape shows a hole before it
//	                                              └▶ Release: the current source is overdue
//
// There are two levels. Each scrape of a target gets one verdict. Each series follows the verdicts when its own turn comes,
// because the series of a scrape arrive in several shards. Package holes says what a counter, a hole and a whole scrape are.
//
// A scrape is taken (stored) or skipped. A standby's sample is held until that is known, and a stale marker or `up` = 0 of
// the current source is postponed. "Own" means the current source's. A report is a scrape_… series. In all files, t is the
// table, g a target, sc a scrape, r the row of a series, and h a held sample.
//
//	table.go     Table, and the rows of its series; index.go finds them
//	sources.go   the list of sources; addresses.go finds one that has several addresses
//	replicas.go  decides which sources are replicas; successor.go collects the evidence for a new current source
//	unrelated.go a standby that is not a replica; backlog.go has one whose samples are older than the table
//	relation.go  whether a standby's target is shared, renamed or extra; metrics.go has the names of metrics for that
//	targets.go   targets, and when each source has scraped them; step.go learns their intervals
//	federation.go  federated targets, of which a healthy source leaves out scrapes
//	place.go     to which target a series belongs
//	scrape.go    the scrapes of a target, and which series belong to them; whole.go says whether one has come whole
//	values.go    counters check the timestamps
//	judge.go     the rules for scrapes; failures.go has those for failed ones
//	apply.go     the rules for one held sample; falls.go has that for counters, and ends.go that for stale markers
//	outcome.go   what becomes of a held sample, and why; settle is the one place that acts on it
//	count.go     what each sample of a standby counts as
//	hold.go      Hold, and the lists of held samples
//	admit.go     Inspect and Admit: samples on their way into the log; replay.go for those that are in it
//	current.go   the rules for one sample of the current source; order.go keeps it behind the fills
//	own.go       stale markers and `up` = 0 of the current source that wait for their evidence; own_settle.go decides
//	             about them, and own_wait.go limits the wait
//	exchange.go  a sample of the current source is left out only for another one of its series
//	await.go     when a request waits for another source
//	release.go   Release; due.go says which targets it can skip
//	compare.go   Compare: how a standby differs from the current source, for switchovers and problems
//	memory.go    the limit of memory; expire.go forgets old series
//
// # Invariants
//
//   - FIL-1: a fill is newer than every sample of its series that the table has seen in the log. A sample of the current
//     source that is not newer than a fill is left out. So each series keeps its order.
//   - FIL-2: a filled scrape was read after the one before it, and before the next: by times, durations and the clock skew
//     guard, and by the values of its counters.
//   - FIL-3: a sample of the current source is left out only for another source's sample of that very series, or by the
//     rules of a switchover; never for its own earlier copy. So a request can be admitted again after a failed proposal.
//   - FIL-4: a scrape has one verdict for all its series. A series deviates only if a source has lost its sample, or if its
//     value would fall, or if only the standby has it. Buckets deviate together.
//   - FIL-5: each sample of a buffered request that the table has read and no longer holds has one outcome in its tally,
//     unless Hold has left it to a late batch.
package fill
