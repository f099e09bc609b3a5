// Package delivery tests egress against storages that are made of Prometheus' own TSDB heads, on the clock of
// testing/synctest. A storage has one head or several behind a hash, with or without an out-of-order window. It stores
// nothing of a refused request, or its good samples, and names only the first error, in known words or in its own.
package delivery
