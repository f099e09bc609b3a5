// Package tracker records what a leader has seen of the sources of each group since its election: when they send, how much they send, how
// new their samples are, and how wrong their clocks are. It gives these facts to the switchover rule in package fsm.
//
//	request ─▶ NoteArrival (tracker.go) ─▶ NoteCounts (source.go), NoteDelivered (decide.go) ─▶ DecideSwitchover (decide.go) ─▶ fsm.Decide
//
//	measures.go   estimates intervals and rates, and finds recent minima
//	repeats.go    keeps repeated requests out of the rates
//	calm.go       says for which groups the switchover rule need not be asked
//	clock.go      finds each group's present time from several clocks, and with it the sample times that are believed
//	gap.go        finds a silence of the current source in its sample times
//	targets.go    keeps the comparison of the sources' targets, which the table for fills has made
//	overlap.go    finds a standby that is no replica, in a group without a table
//	crowd.go      lets senders without names pass that find their group full
//	forget.go     forgets silent sources, to make room for new ones
//	paths.go      chooses the one path that stands for a server
//	path_audit.go checks now and then that they bring the same samples; path_difference.go says which one does not
//	servers.go    finds several servers that use one name
//	replica_values.go finds series that differ only in the replica label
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
