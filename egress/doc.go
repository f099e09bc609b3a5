// Package egress brings the log to the destinations. It runs on the leader only: Lead starts one delivery for each destination that the FSM
// knows, and each goes through the log from its own cursor.
//
// A delivery works in sessions, and each begins at the committed cursor. A batch goes through these files:
//
//	deliver.go        runSession starts the planner and the committer
//	plan.go           the planner reads the log (read.go) into a stretch (stretch.go), and decodes it if it must (decoder.go)
//	order.go          the stretch becomes tasks: requests, each of which waits for the earlier ones with one of its series
//	send.go           offer ─▶ send ─▶ attempt: the same again until a response decides
//	gate.go, pace.go  when a request may go, how many bytes are in flight, and how large a request is
//	client/           one attempt, and its outcome
//	commit.go         dead letters are stored (letters.go), and the cursor moves over the steps (step.go) that have ended
//
// Beside this way there are:
//
//	repeats.go         the test of whether a destination accepts a request twice
//	window.go          if it does, a backlog is regrouped by series
//	divide.go          a request becomes smaller ones; contents.go decodes it for that
//	refused.go         the search for the samples that a destination refuses, with witness.go
//	refused_series.go  series that were refused travel in requests of their own
//	proof.go           a refusal counts only if the destination accepts something; newer.go tries newer samples for that
//	lanes.go           tenants and groups with a cursor of their own; overtaking.go keeps the others near
//	skip.go            an operator's way past the backlog
//
// # What follows a response
//
//	2xx                         delivered; without Written headers, a 2.0 request is sent again as 1.0
//	none, 5xx, 408, 425, 429    the same again, for ever, with growing pauses; Retry-After is honoured
//	a web page, other 3xx, 4xx  the same, and the destination counts as blocked
//	either, four times          also: in halves, on a new connection; 429 and timeouts halve a large request at once
//	either, for one tenant      the tenant, or the group, gets a cursor of its own while others are accepted
//	413                         in halves; later requests stay that small for a while
//	415                         planned batches are read again, and sent as 1.0; a 1.0 request: blocked
//	400, 409, 422 for the time  the refused samples are searched, and counted as dropped
//	400, 409, 422 otherwise     the refused series are searched, and become dead letters
//
// # Invariants
//
//   - EGR-1: a cursor passes a batch only when each of its samples is delivered, stored as a dead letter, or counted as dropped with a
//     reason, or when the batch is left to the cursor of its lane. Outcomes are counted where they happen and compared with the batches'
//     headers in committer.addAccounts.
//   - EGR-2: a dead letter is committed before the cursor passes its batches.
//   - EGR-3: each series of a group is delivered in the order of the log. Requests that are sent side by side hold different series.
//   - EGR-4: the lease is checked immediately before each send, and the end of leadership cancels the requests in flight.
//   - EGR-5: what was sent and is not yet committed is at most uncommittedMax stored bytes, or two regrouped windows.
//   - EGR-6: a cursor command applies only if its From is the cursor. One with an uncertain outcome is proposed again unchanged. A few
//     entries that are no batches cause no cursor command. Otherwise each cursor command would cause the next one.
//   - EGR-7: while a destination fails it gets one request at a time.
//   - EGR-8: while a destination accepts nothing at all, its samples wait, and no further series counts as refused. The same holds for a
//     tenant, unless it gets 400, 409 or 422 while other tenants are accepted.
//   - EGR-9: Lead returns within about a second of its context's end, however a destination behaves, and leaves no goroutine. Only a
//     request for an OAuth 2.0 token cannot be cancelled: it ends at remote_timeout.
//   - EGR-10: batches that share a series are in one request only if the destination accepts repeats. So a request can be sent twice.
//   - EGR-11: a sample counts as delivered only after a 2xx for a request that had it, or by a number in the response.
//   - EGR-12: no request is more than 30 minutes of sample time ahead of one that has not ended.
//
// DECISIONS.md has the reasons.
package egress
