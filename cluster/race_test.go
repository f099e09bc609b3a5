//go:build race

package cluster_test

// raceFactor says how much slower the race detector makes a cluster.
const raceFactor = 4
