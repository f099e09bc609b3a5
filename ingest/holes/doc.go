// Package holes has the rules that say whether one server's sample may stand in for another's. It has no state.
//
// Three packages apply them, each to what it can see. fill works on the live path and knows only the newest sample of
// each series. late closes a gap afterwards, from the log and the standby buffer. compare reads the servers' own
// databases for `verify` and `refill`. test/situations has one table that all three must pass, with the reason for each
// difference between them.
//
//	metric.go    what the name of a series says: counter, bucket, rule, alert
//	values.go    what values say: a reset, a gauge, a plausible result of a rule
//	distance.go  what times say: a hole, the same round, room for a sample
//	scrape.go    a whole scrape, and the same target
//	closed.go    when a period is no longer missing
//
// Times and distances are milliseconds.
//
// This package is no part of highlander's API, and any release may change it. It is outside ingest/internal only because
// the commands import it.
package holes
