// Package fills tests fills with real Prometheus servers. A server restarts, loses targets or times out, and the tests
// compare two real storages with the servers' own databases: VictoriaMetrics, and a Prometheus without an out-of-order
// window. Each storage must have every scrape that either server has, once, with no counter that falls, and no stale
// marker or `up` = 0 while the other server scraped well.
//
// Each scenario is a job with a group of its own, so that one pair of servers plays many of them at the same time.
// `make test-integration` scrapes every three seconds with shorter timeouts. A release also runs them with the default settings and
// scrapes of 15 s. Package ingest has the same scenarios, and random ones, with fake servers and a fake clock.
package fills
