// Package switchover tests switchovers between real Prometheus servers: the current server is killed, stopped or cut off, or another server
// has a larger weight. The tests then check each sample that arrived at the storage.
//
// Every test has the same shape: some nodes, a target, two servers that scrape it every second, and two destinations. One is the fake
// storage of package harness, which says what arrived and in which order. The other is Prometheus' own receiver over a TSDB without an
// out-of-order window, which refuses samples that are not newer than the last one. At the end, the samples at the storage are compared with
// the servers' own databases (scraped_test.go), and checked with the rules of package history.
//
// The tests run without fills, and with the default configuration: see withAndWithoutFills.
//
// Package ingest and faults.TestNemesis test nodes that die during a backfill, or soon after they have copied the standby buffer.
//
// Invariants (the guard is standby.clock_skew_guard):
//
//	SWO-1 gap      in each epoch, every sample arrives that the current server has scraped; only those may be missing that are within
//	            the guard after the last sample of the epoch before
//	SWO-2 once     no timestamp of a series arrives with two values; a sample arrives twice only after an election
//	SWO-3 order    the samples of a series arrive with growing timestamps; a repeated sample does not count
//	SWO-4 counter  no counter decreases; at a switchover, the new server's first sample is later than the old one's last by the guard
//	               (with fills, a failed scrape is exempt)
//	SWO-5 refused  the receiver has refused no sample, and has as many samples as the fake storage
//	SWO-6 status   the status shows each switchover once, with its largest gap
//
// All counters of the target show the time since it started, so the samples of a server that is behind another one decrease. Their last
// four bits say which server scraped. Several switchovers follow each other in a test, so that the cutoffs of one are still in force at the
// next.
//
// On a very slow machine servers miss scrapes, elections happen, and sources fall silent. None of this fails a test. The servers' own
// databases say when they did not scrape. The term says whether there was an election: only then the last samples may arrive twice. The
// failover timeout is short only while the test expects a switchover. A limit on the gap alone would not do: a slow machine exceeds it, and
// it does not notice one missing scrape.
package switchover
