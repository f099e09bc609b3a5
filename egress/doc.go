// Package egress brings the log to the destinations. It runs on the leader only: Lead starts one delivery for each
// lane that the FSM knows. A delivery works in sessions, and each begins at the committed cursor.
//
// A lane is a cursor with a purpose: the common one, a tenant's, a group's, a replay, an overtaken part, or the late
// batches. fsm.Lane says which batches it carries, and backlog.Lane who waits for it. A lane keeps only its cursor,
// its pauses and whether it fails at present. What the storage has shown is in the destination's one memory, and all lanes
// pass its one gate.
//
// This package has the life cycle, the status, skip, replay, newest_first and the reports to a central highlander.
// delivery.go wires the sub-packages. A batch passes them in this order:
//
//	backlog  the lanes, and the log as one of them sees it
//	plan     turns stretches of the log into tasks, and regroups a backlog by series
//	payload  decodes, filters and divides requests, and counts their samples
//	moved    which series of a backlog have moved to another destination, and still follow the former rules
//	send     sends the request of a task, and repeats or divides it until each sample has an outcome
//	flow     when a request may go and how large it is; whose samples are accepted; the health of a lane
//	client   makes one attempt, and classifies the response
//	verdict  what follows a response, and what proves a refusal: pure functions, whose table tests list the rules
//	probe    the kinds of probe, the refused series, and the test that confirms an out-of-order window
//	profile  what the storage has shown, and one pure function from that and the configuration to what it allows
//	cursor   cursor commands, dead letters, and which tenants and groups are isolated in lanes
//
// Only send gives samples of the log to the client. This package also calls the client, for empty requests, test
// samples and reports. The other packages only read its answers.
//
// Package random is the one source of random choices, which a simulation can seed. Package fixture is a log in memory
// for the tests of the sub-packages.
//
// # Invariants
//
//   - EGR-1: a cursor passes a batch only when each of its samples is delivered, stored as a dead letter, or counted as dropped with a
//     reason, or when the batch is left to the cursor of its lane. Outcomes are counted where they happen and compared with the batches'
//     headers in Committer.addAccounts.
//   - EGR-2: a dead letter is committed before the cursor passes its batches.
//   - EGR-3: each series of a group is delivered in the order of the log. Requests that are sent side by side are known, by their
//     hashes, to hold different series. Only newest_first changes that, see EGR-13.
//   - EGR-4: the lease is checked immediately before each send and after a wait for a connection, and the end of
//     leadership cancels the requests in flight.
//   - EGR-5: what was sent and is not yet committed is at most cursor.UncommittedMax stored bytes, or two regrouped ranges.
//   - EGR-6: a cursor command applies only if its From is the cursor. One with an uncertain outcome is proposed again unchanged. A few
//     entries that are no batches cause no cursor command. Otherwise each cursor command would cause the next one.
//   - EGR-7: while a lane fails it sends one request at a time; beside requests that hang, one of each other group.
//   - EGR-8: while a destination accepts nothing at all, its samples wait, and no further series counts as refused. The same holds for a
//     tenant, unless it gets 400, 409 or 422 while other tenants are accepted.
//   - EGR-9: Lead returns within about a second of its context's end, however a destination behaves, and leaves no goroutine. Only a
//     request for an OAuth 2.0 token cannot be cancelled: it ends at remote_timeout.
//   - EGR-10: batches that share a series are in one request only if the destination accepts repeats, or the request has only that
//     series. So a request can be sent twice.
//   - EGR-11: a sample counts as delivered only after a 2xx for a request that had it, or by a number in the response.
//   - EGR-12: no request is more than 30 minutes of sample time ahead of one that has not ended, or so far ahead that a Prometheus head
//     would refuse that one. The exceptions are probes: to a destination that refuses everything, one in five minutes
//     while a group has failed for that long, and the steps of a window test, which stay within the confirmed window.
//   - EGR-13: no sample is planned that is more than nine tenths of the storage's window ahead of an overtaken one. Overtaken parts
//     are delivered one after the other, the oldest first. Where the storage can confirm a window, a jump needs no more than that.
//   - EGR-14: a live request never waits at the gate for one of another lane, and the other lanes always have one between them.
//   - EGR-15: a late batch is sent only after all earlier batches of its group, and no live sample waits for it or shares a request
//     with it. Its refusal marks no series for the other lanes, and makes no dead letter.
//   - EGR-16: a sample counts as too old without being sent only below its group's age floor (verdict/age_floor.go). The
//     log then holds it, and a replay has no age floor.
//   - EGR-17: no batch is sent with an account, login or rules that the state does not have. Except in a replay, a series is
//     sent only if the destination's rules kept it when its batch was accepted.
//
// DECISIONS.md has the reasons.
package egress
