// Package tracker records what a leader has seen of the sources of each group since its election: when they send, how much they send, how
// new their samples are, and how wrong their clocks are. It gives these facts to the switchover rule in package fsm.
//
//	request ─▶ NoteArrival (tracker.go) ─▶ NoteCounts (source.go), NoteDelivered (decide.go) ─▶ DecideSwitchover (decide.go) ─▶ fsm.Decide
//
//	measures.go   estimates intervals and rates, and finds recent minima
//	clock.go      finds each group's present time from several clocks, and with it the sample times that are believed
//	round.go      how long a source takes to scrape all its targets
//	targets.go    keeps the comparison of the sources' targets, which the table for fills has made
//	overlap.go    finds a standby that is no replica, in a group without a table
//	forget.go     forgets silent sources, to make room for new ones
//	paths.go      chooses the one path that stands for a server; path_audit.go checks that all bring the same samples
//	servers.go    finds several servers that use one name
//	labels.go     finds labels that differ between sources, and series that differ only in the replica label
//	status.go     returns the figures for the status page
//
// # Invariants
//
//   - TRK-1: every permitted request whose source is known shows that the source is alive, even if the answer is 503. A time in which all
//     requests were rejected never counts as silence of a source. Metadata alone keeps a source current for five minutes.
//   - TRK-2: a sample time that is too far ahead to come from a clock is ignored. A group's present time jumps only if two
//     clocks agree, or if the node is known to be behind.
//   - TRK-3: the number of sources is limited for each group, for each tenant, and for all tenants. At a limit, the source that has been
//     silent for longest is forgotten.
//   - TRK-4: one tenant has at most half of all sources.
package tracker
