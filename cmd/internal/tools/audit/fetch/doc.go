// Package fetch reads raw samples: from a Prometheus server by remote read, and from a storage by instant queries with
// a range selector, which every storage supports. It returns either everything that was requested, or an error that
// names the remedy.
package fetch
