// Package fetch reads raw samples: from a Prometheus server by remote read, and from a storage by instant queries with
// a range selector, which every storage supports. It returns either everything that was requested, or an error that
// names the remedy.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - limit: a storage's refusal of a query that is too large or too slow, and may succeed in parts.
//   - remedy: the part of an error message that tells the user what to do.
//   - bound: the query size that a storage is expected to accept, learned from its refusals.
package fetch
