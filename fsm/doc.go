// Package fsm is the replicated state: the current source of each group, the cursor of each destination, the counters, and the latest
// requests. It is pure: no I/O, no clock, no goroutine. The samples themselves stay in the log.
//
//	entry ─▶ FSM.ApplyBatch (fsm.go) ─▶ state.applyLog (state.go) ─▶ Decode (command.go) ─▶ applyTo of the command ─▶ state
//	state ─▶ copies for readers (Group, Destination, …), Floor, Snapshot
//	Group + arrivals + now ─▶ Decide (switchover_rule.go) ─▶ Switchover, which the leader proposes
//
// command.go lists the commands. Each has its fields, their format and what it changes in one file. FSM is the lock in front of the state.
//
// Proof replaces VerifyRun from Level8 on, and DestinationAttempts replaces GapAttempts from Level9 on.
//
// # Format
//
// An entry is Version, its Kind, and the fields in the order of encodeOrDecode. A snapshot is written by the same functions, see codec.go
// and snapshot.go. Bodies come last. A field that is added later belongs to a new Version or Kind.
//
// # Invariants
//
//   - FSM-1: the same entries give the same state on every node, also if the node began with a snapshot. Apply depends on nothing else: no
//     option, no clock, no order of a map. Time comes from the entries.
//   - FSM-2: after each command, for each destination: accepted = delivered + backlog + dead_letter + dropped. Apply does not carry out a
//     command that would break this.
//   - FSM-3: after each command, for each group: received = accepted + deduplicated + duplicate + rejected. For each source: standby
//     requests = buffered + discarded + backfilled, and none of these counts is negative.
//   - FSM-4: a cursor only grows, and is never above the last applied index.
//   - FSM-5: while there is a destination, NotAccepted knows each batch that Apply did not accept, from the lowest floor of all nodes on.
//   - FSM-6: the floor is never above the lowest cursor plus one. It goes back only if a node restarts with a larger margin.
//   - FSM-7: no input makes a decoder panic. Decode takes everything that Encode and Append write.
//   - FSM-8: all lists are bounded, by constants that are equal on all nodes, or by the entries that the log keeps.
//   - FSM-9: an entry that cannot be decoded changes nothing and stops the node (Options.Fatal). Nothing is applied after it.
//   - FSM-10: the first retained index only grows. It is never below the floor of any node, and never above the cursor of a
//     replay plus one. So every node that can become the leader has the entries of a replay.
//
// DECISIONS.md says why it is built like this.
package fsm
