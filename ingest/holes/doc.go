// Package holes has the rules that decide whether one server's sample may replace another's missing one. It has no state.
//
// Three packages apply them, each to what it can see. fill works on the live path and knows only the newest sample of
// each series. late closes a gap afterwards, from the log and the standby buffer. compare reads the servers' own
// databases for `verify` and `refill`. test/situations has one table that all three must pass, with the reason for each
// difference between them.
//
//	metric.go    classifies a series by its name: counter, bucket, rule, alert
//	values.go    rules on values: a reset, a gauge, a plausible result of a rule
//	distance.go  rules on times: a hole, the same round, room for a sample
//	scrape.go    whether a scrape is complete, and whether two targets are the same
//	closed.go    when a period is no longer missing
//
// Times and distances are milliseconds.
//
// This package is not part of highlander's API, and any release may change it. It is outside ingest only because
// the commands import it.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - report: a scrape_… series, which the server writes for each scrape.
//   - size (of a scrape): the number of its samples, according to scrape_samples_post_metric_relabeling.
package holes
