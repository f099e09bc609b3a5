// Package verify tests the commands `verify` and `refill` with real Prometheus servers and real storages.
//
// HIGHLANDER_VERIFY_PROMETHEUS may name another version of Prometheus for the first server. Without it, all servers are
// Debian's, and one skipped test reports that. HIGHLANDER_VERIFY_CORTEX, HIGHLANDER_VERIFY_THANOS and
// HIGHLANDER_VERIFY_VICTORIAMETRICS name these storages, whose tests are otherwise skipped.
// The last is for a version that takes native histograms.
//
// With `-tags realtime -timeout 1h`, TestGapClosesByItself watches an automatic refill, which takes 35 minutes.
// TestGapClosesAtTwoStorages does so for two destinations, in 25 minutes.
package verify
