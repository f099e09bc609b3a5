// Package fetch reads raw samples: from a Prometheus server by remote read, and from a storage by instant queries with
// a range selector, which every storage supports. It returns either everything that was requested, or an error that
// names the remedy.
//
// # Terms
//
//   - server: a Prometheus server that writes to highlander.
//   - storage: the remote storage that highlander writes to, such as Mimir, Thanos or VictoriaMetrics.
//   - refill: a run that sends a storage the samples that only the servers have.
//   - hole: a time in which a series is missing a sample in the storage.
//   - weight: the memory that series need, in units of one float sample.
//   - limit: a storage's refusal of a query that is too large or too slow, and may succeed in parts.
//   - remedy: the part of an error message that tells the user what to do.
//   - bound: the query size that a storage is expected to accept, learned from its refusals.
//   - pushed: written to a server by an application, not scraped or recorded by a rule.
package fetch
