// Package fetch reads raw samples: from a Prometheus server by remote read, and from a storage by instant queries for
// a range, which every storage answers. It returns all that was asked for, or an error that names the remedy.
package fetch
