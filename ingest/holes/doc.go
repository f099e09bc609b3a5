// Package holes has the rules that decide whether one server's sample may replace another's missing one. It has no state.
//
// Three packages apply them, each to what it can see. fill works on the live path and knows only the newest sample of
// each series. late closes a gap afterwards, from the log and the standby buffer. compare reads the servers' own
// databases for `verify` and `refill`. test/situations has one table that all three must pass, with the reason for each
// difference between them.
//
// Times and distances are milliseconds.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - report: a scrape_… series, which the server writes for each scrape.
//   - size (of a scrape): the number of its samples, according to scrape_samples_post_metric_relabeling.
package holes
