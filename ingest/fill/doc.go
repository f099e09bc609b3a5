// Package fill decides which samples of standbys fill the holes of a group's current source. A Table knows each series
// of one group. It reads scanned bodies and returns decisions; package merge reads the standby buffer and the log for
// it, and writes the fills. A Table has no lock, no clock and no I/O.
//
//	request of a standby ─▶ Hold ─▶ held samples ─┬▶ Admit: the current source's next scrape shows a hole before it
//	                                              └▶ Release: the current source is overdue
//
// Decisions are made at two levels. First, each scrape of a target gets one verdict. Then the verdict is applied to
// each series separately, because the series of a scrape arrive in several shards. Package holes defines a counter, a
// hole and a whole scrape.
//
// In all files, t is the table, g a target, sc a scrape, r the row of a series, and h a held sample.
//
// # One missed scrape
//
// Server a is current, and scrapes a pod every 15 s: at 10:00:00, 10:00:15 and so on. The standby b scrapes it 5 s
// later. a restarts, and misses 10:00:15.
//
//   - 10:00:00: a's request goes through Inspect and Admit (admit.go). Each series finds its row (table.go) and its
//     target (place.go). The scrape is recorded (scrape.go) and taken (judge.go), and each row notes its sample
//     (order.go).
//   - 10:00:05: b's request goes to Hold (hold.go). It is less than half an interval after a's, so its samples are
//     covered, and are only counted (count.go).
//   - 10:00:15: nothing comes from a.
//   - 10:00:20: nothing in the log covers b's samples, so they are held (held.go). Their scrape is open.
//   - 10:00:30: a is back. Inspect finds 30 s since its last samples, which is a hole. If b's scrape has not arrived yet,
//     the request waits briefly (await.go). The first sample that is admitted (current.go) causes the verdicts: b's
//     scrape of 10:00:20 is taken as a fill (judge.go), because it fits into the hole, is whole (whole.go), and the
//     counters agree with the clocks (values.go). The series applies that verdict to its held sample (apply.go), checks
//     that no counter falls, and adds the sample to the fills (outcome.go). The series of a's other shards
//     do the same when their requests arrive. The caller writes the fills before each request.
//
// If a comes back without the pod, no sample reveals the hole. Once a's other targets have reached 10:00:45, the held
// samples are due, and Release causes the verdict (release.go).
//
// If a's scrape of 10:00:15 fails instead, its `up` = 0 and its stale markers are postponed (own.go). b's good scrapes
// of 10:00:05 and 10:00:20 contradict the failure (judge.go), so a's scrape is skipped (own.go). Each
// postponed sample is dropped in the step that writes b's sample of its series (exchange.go). Had b failed too, they
// would have been written.
//
// # States of a scrape
//
// The shards of a source deliver a scrape in parts and in any order, so these become known independently:
//
//   - state: unknown while only reports or stale markers have come. Then good, by `up` = 1 or any exposed value, or
//     failed, by `up` = 0 or a stale marker of `up`. A source's first failed scrape has a marker for each exposed series.
//   - verdict: open, and then taken (its samples go into the log) or skipped. Taken is final. A skipped scrape of the
//     current source can be opened again by its late `up`, and a standby's when that standby takes over. A taken scrape
//     is a fill if its source was a standby.
//   - real, once a scraped series has confirmed it. Until then, its time may be an exporter's own timestamp.
//   - whole, once all its samples have arrived. A replica's good scrape is filled only if it is whole, unless
//     several endpoints share its `up`.
//
// A failure of the current source is contradicted if a standby has good scrapes on both sides of it. It is undecided
// while the second of these may still come.
//
// # States of a row
//
//   - kind: unclassified at first. Then scraped (isScraped), if the series has the timestamps of its target's scrapes
//     and so follows their verdicts. Or with its own times (hasOwnTimes), like the results of rules, and like cAdvisor's
//     series, whose timestamps the exporter sets.
//   - in the log: not there (last is never), live, or ended by a stale marker (isEnded). last and lastBy are the time and
//     source of the newest sample in the log, and value is the newest value. That sample may be a fill (isFilled).
//   - on the standbys: seen, seenBy and seenValue describe the newest sample of any standby, whether or not it is held.
//   - who sends it: the current source (isOfCurrent), or only a standby although the current source scrapes its target
//     (isOnlyOfStandby), or neither is known.
//   - waiting samples: a standby's sample is held until it is known whether the log needs it. A stale marker or `up` = 0
//     of the current source is postponed, in the same ring. So a held sample of the current source is a postponed one.
//     To settle a sample is to write or drop it.
//
// # Files
//
//	table.go     Table, and the rows of its series; index.go finds them, and memory.go limits and expires them
//	sources.go   the list of sources, and one that has several addresses
//	replicas.go  decides which sources are replicas; successor.go collects the evidence for a new current source
//	removals.go  passes the removed targets on to a table that replaces this one
//	unrelated.go a standby that is not a replica, or whose samples are older than the table
//	relation.go  whether a standby's target is shared, renamed or extra; metrics.go tracks the metric names
//	targets.go   targets, their intervals, and when each source has scraped them
//	endpoints.go targets whose `up` is shared by several endpoints
//	place.go     to which target a series belongs; siblings.go searches the targets of one job and instance
//	scrape.go    the scrapes of a target, and which series belong to them; whole.go checks that a scrape is whole
//	values.go    checks the timestamps against the values of counters
//	judge.go     the rules for scrapes, good and failed
//	apply.go     the rules for one held sample; ends.go covers stale markers
//	outcome.go   what becomes of a held sample, and why; settle is the one place that acts on it
//	count.go     the outcome under which each sample of a standby is counted
//	hold.go      Hold: which samples of a standby or a former source are held; held.go has their lists
//	admit.go     Inspect and Admit: samples on their way into the log; Replay for those that are in it
//	current.go   the rules for one sample of the current source; order.go keeps it behind the fills
//	own.go       stale markers and `up` = 0 of the current source that wait for their evidence
//	own_times.go stale markers of series with their own times, and the samples around them
//	exchange.go  a sample of the current source is left out only for another one of its series
//	await.go     when a request waits for another source
//	release.go   Release, and which targets it can skip
//	compare.go   Compare: how a standby differs from the current source, for switchovers and problems
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - row: the table's record of one series. A position is an index in one of the table's lists, such as its rows.
//   - body: a decoded request or batch. A reading is one of its samples. A sample's kind is wire.Scraped (an ordinary
//     value), wire.TargetDown (`up` = 0) or wire.StaleMarker.
//   - admit: to decide which samples of a current source's request go into the log. The inspected request is the one
//     that was last passed to Inspect, and is about to be admitted.
//   - address (of a source): the IP address that identifies it if it has no name.
//   - renamed target: one that the current source scrapes under other labels. An extra target is one it does not have.
//   - sketch: a small sample of a target's metric names, used to recognize the target under other labels.
//   - place: to assign a series to a target. Siblings are targets with the same job and instance.
//   - own: the current source's, except in "own times". next is usually the current source's next sample or scrape.
//   - other source: any but the current one. Its taken scrapes are fills, or are from before a switchover.
//   - report: a scrape_… series, which a server writes for each scrape, even a failed one. An exposed series comes from
//     the target itself. A rule is a recording rule's result.
//   - target info: the metric target_info, which the OpenTelemetry Collector adds to every scrape, even a failed one.
//   - presence: when one source has scraped one target, according to `up`.
//   - step: the interval of a target or series, as measured from the distances between its samples.
//   - moment: a timestamp together with a source. Few targets are scraped at the same moment.
//   - size (of a scrape): its scrape_samples_post_metric_relabeling.
//   - endpoint: one of several URLs that are scraped with identical target labels, and so share one `up`.
//   - ring: the held samples of one series, as a circular linked list in order of time. Its row points to the newest.
//   - marker: a stale marker. A source removes a target by sending one for its `up`.
//   - tracking staleness: with Prometheus' track_timestamps_staleness, a series with its own times gets markers too.
//     They have the time of a scrape.
//   - covered: the log has a sample of the series so close to a standby's sample that the standby's is not needed.
//   - clock (of the table): the newest sample time of the current source. Times are Unix milliseconds.
//   - horizon: the sample time up to which the current source is assumed to have sent everything. A held sample is due
//     once the horizon has passed the scrape that the current source should have for it. It may then wait about a
//     minute longer for a late shard, which retries a request.
//   - disordered target: one whose counters contradict the order of its timestamps.
//   - believed: a timestamp that is not implausibly far in the future; see Body.Believed.
//   - older than the table: a source's backlog from a time for which the table does not know what the log has.
//   - run (of a metric): a period in which the metric is sent without a long pause.
//   - period (of Expire): the time between two runs of Expire, usually a minute. The idle counters count these.
//   - mapped: allocated outside the Go heap, by package offheap, and freed explicitly. Rows, their index and held
//     samples may be mapped.
//   - charge: to count bytes against the memory limit that all tables of a node share. A table is full, or has no room,
//     if that fails.
//
// # Invariants
//
//   - FIL-1: a fill is newer than every sample of its series that the table has seen in the log. A sample of the current
//     source that is not newer than a fill is left out. So each series keeps its order.
//   - FIL-2: a filled scrape was read after the one before it, and before the next. This is checked with the
//     timestamps, the durations and the clock skew guard, and with the values of its counters.
//   - FIL-3: a sample of the current source is left out only for another source's sample of the same series, or by the
//     rules of a switchover; never for its own earlier copy. So a request can be admitted again after a failed proposal.
//     In a series with its own times, a contradicted stale marker is also left out for that source's next sample.
//   - FIL-4: a scrape has one verdict for all its series. A series deviates only if a source has lost its sample, or if its
//     value would fall, or if only the standby has it. Buckets deviate together.
//   - FIL-5: each sample of a buffered request that the table has read and no longer holds has one outcome in its tally,
//     unless Hold has left it to a late batch.
package fill
