// Package verify tests the commands `verify` and `refill` with real Prometheus servers and real storages.
//
// HIGHLANDER_VERIFY_PROMETHEUS may name another version of Prometheus for the first server. HIGHLANDER_VERIFY_CORTEX and
// HIGHLANDER_VERIFY_THANOS may name these programs, which then join the storages.
package verify
