// Package fill decides which samples of standbys fill the holes of a group's current source. A Table knows each series
// of one group. It reads scanned bodies and returns decisions; package ingest reads the standby buffer and the log for
// it, and writes the fills. A Table has no lock, no clock and no I/O.
//
//	request of a standby ─▶ Hold ─▶ held samples ─┬▶ Admit: the current source's next sample shows a hole before it
//	                                              └▶ Release: the current source is overdue
//
//	table.go     Table, and the rows of its series
//	step.go      learns the interval of a series
//	hold.go      Hold, and the lists of held samples
//	admit.go     Inspect, Admit and Replay: samples on their way into the log
//	release.go   the rule for a held sample, and Release
//	targets.go   when each source has scraped each target
//	compare.go   Compare: which source lacks targets
//	memory.go    the limit of memory, and Expire
//	mapped.go    keeps large lists outside the Go heap
//
// # Invariants
//
//   - FIL-1: a fill is newer than every sample of its series that the table has seen in the log. A sample of the current
//     source that is not newer than a fill is left out. So each series keeps its order.
//   - FIL-2: a fill with a value is further than the clock skew guard from its neighbours of other sources, so no counter
//     decreases.
//   - FIL-3: a good sample of the current source is left out only because of a fill, never because of its own earlier
//     copy. So a request can be admitted again after a failed proposal.
//   - FIL-4: decisions depend on sample times, and not on values. So the series of one scrape get the same decision if
//     the table has the same samples of them.
package fill
