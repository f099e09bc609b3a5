// Package egress brings the log to the destinations. It runs on the leader only: Lead starts one delivery for each destination that the FSM
// knows, and each goes through the log from its own cursor.
//
// A delivery works in sessions, and each begins at the committed cursor. A session has three goroutines, and each stretch of the log goes
// through them once:
//
//	deliver.go          runSession starts the three. deliverStretches calls the steps from buildRequests to storeDeadLetters
//	read.go             readStretches ─▶ fillStretch ─▶ next, addBatch: batches of the log become a stretch
//	build.go            buildRequests: the bodies of each tenant are joined to one request
//	send.go             sendRequests ─▶ sendRequest: the same again until an answer decides
//	client/client.go      Send ─▶ sendOnce: one attempt
//	client/classify.go    classify: from the answer to an outcome
//	refused.go          storeDeadLetters: in the common case nothing is refused, and it does nothing
//	cursor.go           commitStretches ─▶ moveCursor ─▶ proposeUntilCommitted: the cursor moves behind the stretch
//
// A stretch is the part of the log that the next requests carry, and a tenantPart is what it holds of one tenant. While one stretch is in
// flight the next is read, so memory holds few, whatever the backlog. At the end of the log, readStretches waits until the FSM
// has changed. All requests of a stretch are decided before the next stretch begins: one cursor, and nothing to remember about parts of the
// log.
//
// Beside this way there are:
//
//	divide.go           series are divided among several requests: when one does not suffice, or something must be changed or left out
//	pace.go             how large the requests are, and how many are sent side by side
//	refused.go          the refused series of a request are found (refusal/), stored as dead letters (letters.go), and
//	                    remembered (refused_series.go): they travel apart from then on
//	tenants.go          tenants with a cursor of their own
//	skip.go             an operator's way past the backlog
//
// # What follows an answer
//
//	2xx                         delivered; without Written headers, a 2.0 request is sent again as 1.0
//	2xx with a web page         blocked: a proxy has answered instead of the storage
//	none, 5xx, 408, 425, 429    the same again, for ever, with growing pauses; Retry-After is honoured
//	429, 408, 504, or too late  also: in requests of half the size, down to 2,000 samples
//	none or 5xx, four times     also: in requests of half the size, on a new connection
//	413                         in smaller requests, which stay small for ten minutes
//	415                         waiting batches are read again, and sent as 1.0; a 1.0 request: blocked
//	400, 409, 422 for the time  counted as dropped, and passed
//	400, 409, 422 otherwise     the refused series become dead letters, and stay apart from the others from then on
//	other 3xx, 4xx              blocked: nothing moves, the same request is tried with growing pauses
//	429, 3xx, other 4xx for     the tenant gets a cursor of its own until it has caught up (tenants.go)
//	one tenant, others accepted
//
// A tenant that fills much of the backlog while the destination is behind gets such a cursor as well. Requests that are halved after a slow
// failure also stay small for ten minutes, unless the destination answers fast again.
//
// # Invariants
//
//   - EGR-1: a cursor passes a batch only when each of its samples is delivered, stored as a dead letter, or counted as dropped with a
//     reason, or when the batch is left to its tenant's own cursor. Outcomes are counted where they happen and compared with the batches'
//     headers in stretch.sumTallies.
//   - EGR-2: a dead letter is committed before the cursor passes its batches.
//   - EGR-3: each series is delivered in the order of the log. Requests that are sent side by side hold different series.
//   - EGR-4: the lease is checked immediately before each send, and the end of leadership cancels the requests in flight.
//   - EGR-5: what was sent and is not yet committed is at most uncommittedMax stored bytes, which are two stretches.
//   - EGR-6: a cursor command applies only if its From is the cursor. One with an uncertain outcome is proposed again unchanged. A few
//     entries that are no batches cause no cursor command. Otherwise each cursor command would cause the next one.
//   - EGR-7: while a destination fails it gets one request at a time.
//   - EGR-8: while a destination accepts nothing at all, its samples wait, and no further series counts as refused. The same holds for a
//     tenant, unless it gets 400, 409 or 422 while other tenants are accepted.
//   - EGR-9: Lead returns within about a second of its context's end, however a destination behaves, and leaves no goroutine. Only a
//     request for an OAuth 2.0 token cannot be cancelled: it ends at remote_timeout.
//
// DECISIONS.md has the reasons.
package egress
