// Package standby is the standby buffer: the recent requests of standbys, on two nodes or more. A request stays there until
// the current source has delivered the same samples, until a switchover needs the request, or until its source is forgotten.
//
//	leader                                             every other voter
//	Add ─▶ disk.go ──────────▶ index.go ─▶ session.go ─▶ voter.go ─▶ its own bodies and index
//	List, Read, Remove, CallIfEmpty ◀─ backfill       │ lead.go runs one session for each voter. First both nodes exchange the
//	TakeBefore ◀─ what the current source delivered   │ requests that one of them lacks. Then the leader sends new requests,
//	TakeCounts (counts.go) ─▶ replicated counters     │ and commands to drop requests.
//
// buffer.go has the lock for the index and the sessions. The first 16 MiB of bodies are in memory (memory.go), and the rest is in nameless
// files (disk.go), which disappear when the process ends. They are not synced, because a process that ends loses only one copy. A single
// node has no second copy, so it saves the buffer when it stops (saved.go). The index is in memory, and takes about 200 bytes for each
// request. DECISIONS.md has the reasons.
//
// # Invariants
//
//   - SBY-1: Add returns nil only when the request is on this node and on another voter, when there is no other voter, or when
//     the request is no longer needed. After a voter restarts, the leader sends it all requests again.
//   - SBY-2: List returns the requests of a source in their order of arrival. If a voter sends a request of a source after List has
//     returned younger ones, the leader does not take this request: the order would be wrong.
//   - SBY-3: a voter drops a request only if the leader has dropped the request and committed its counts. The leader must have an open
//     session with the voter. When a session opens, the leader gets the requests that it lacks. An old leader has no session.
//   - SBY-4: Add checks that a source is a standby, or is being backfilled, under the same lock as CallIfEmpty. So no request stays in the buffer when the backfill
//     of its source ends.
//   - SBY-5: the leader takes requests up to a limit of disk space. While less than a quarter of that is free, no source may have more than
//     an equal share. A buffered request is never dropped to free disk space.
//   - SBY-6: a damaged body is neither backfilled nor copied to another node.
package standby
