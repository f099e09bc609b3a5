// Package ingest handles write requests. It finds the source of each request. Requests of current sources go into the log, requests of
// standbys into the standby buffer.
//
// This package has HTTP, forwarding and the wiring. On the leader, data then passes the packages in this order:
//
//	route    whose series these are, whether the client may write them, and whether the source is current
//	decode   decompresses and scans the body, within a budget of memory
//	tracker  records what the leader has seen of each source
//	elect    gives those facts to fsm.Decide, and proposes switchovers
//	standby  buffers a standby's request, which goes no further until it is needed
//	merge    makes one stream of a group's sources; it alone takes requests out of the standby buffer
//	cutoff   after a switchover, drops what the old source has delivered
//	fill     chooses the standby's samples for the current source's holes
//	late     writes a standby's samples that are older than the log's, in the background
//	commit   proposes batches and counters to the log
//	gaps     watches what commit proposes, and lists the periods that a group lacks
//
// The other packages support these:
//
//	logscan  reads the log again, for cutoffs, tables and late samples
//	rebuild  builds fill's tables from the log, also on followers
//	holes    the rules that fill and late share with package verify
//	offheap  large lists outside the Go heap
//	fixture  a leader and a log for tests
//
// # The way of a request
//
//	handler.go    serve, admitOrForward: all steps at a glance
//	identify.go   reads client, tenant, group, source and format from URL and headers; also permissions.go, tenant.go
//	forward.go    on a follower: the leader handles the request and answers
//	probe.go      test requests and reports of another highlander end here
//	body.go       reads the body within limits of time and memory, and restores it from the compact encoding
//	route         Admit: a standby's request goes into the standby buffer, on two nodes ─▶ 202
//	              that of the current source through merge.Write onto a majority of disks ─▶ 204, or 400 for bad series
//	answer.go     sends the answer. Its table maps each outcome to a status
//
// lead.go connects the parts when a node is elected, and has the leader's ticks. operator.go serves an operator's commands,
// late.go the batches of a refill, and observations.go the status. denied.go tells package gaps of requests that get 401 or 403.
// Package egress reads the batches from the log and sends them to the destinations.
// server/adapters.go connects both packages with the log.
//
// # The way of a switchover
//
// The current source has sent nothing for failover_timeout, and a standby has newer samples. Package elect proposes the
// switchover, which begins the group's next epoch. Package merge finds the cutoff of each series, which is the time of its
// newest sample from the old source. It writes the new source's buffered requests through the cutoffs into the log. Then the
// live requests go on, and the cutoffs end later. DECISIONS.md has the reasons.
//
// # Invariants
//
//   - ING-1: 204 means that each good sample of the request is in a committed batch, from this request or an earlier copy of it.
//     Deduplicated samples are an exception: the old source had delivered them before a switchover, a fill stands for them, or
//     they are stale markers or `up` = 0 that wait for a standby's sample to replace them. They are counted.
//   - ING-2: 202 means that the request is on the disks of two nodes, or of the only node, and that this node still led after that. So the
//     next leader finds the request.
//   - ING-3: a request that is answered 503 is not lost. When the sender sends it again, it has the same id (ING-6), and is counted once.
//   - ING-4: a bad series does not harm the good series, and a bad exemplar does not harm its series. The good samples are committed before
//     the 400 is sent. A sender that would repeat the request for ever gets 204.
//   - ING-5: no request is answered 429, and 4xx is only for errors of the sender. Prometheus drops a request that is answered 4xx.
//   - ING-6: the id of a request depends on tenant, group, source and body, and in the log also on the places where the body was cut. A
//     second copy is answered like the first. A request with metadata alone gets a new id every four minutes, because senders repeat their
//     metadata unchanged.
//   - ING-7: the answer to a divided body is the worst answer to its parts. The order is 503, 403, 400, 204, 202.
//   - ING-8: a request makes at most one hop. A follower repeats it only within two seconds, while the leader changes.
//   - ING-9: the memory of requests in flight has a limit in bytes. Memory is reserved before it is allocated. If it is short, highlander
//     stops reading bodies that have been arriving for more than a second.
//   - ING-10: each change of the counters keeps their equations true, and is applied once.
//   - ING-11: permissions are checked on the leader, for the final group of each series, before the tracker notes the source. The leader
//     accepts the name of a client only from another node.
//   - ING-12: while a group has a table of series, all its samples go into the log through it. A fill is committed before a later sample
//     of its series is proposed. After a failed proposal the table is built from the log again.
package ingest
