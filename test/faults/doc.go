// Package faults tests the built binary while networks, disks, clocks and processes fail: links are cut in one direction or lose packets,
// disks are full or hang, nodes are killed or paused at any moment.
//
//	source a ─┐                        ┌─ n1
//	source b ─┼─ TUN ─ wire ─ TUN ─────┼─ n2     every box has a network namespace and an address of its own;
//	storage ──┘   (this process)       └─ n3     the wire carries, delays, loses or drops each packet
//
// Each test ends like those of package system: no acknowledged sample is lost (package history), the counters add up and are the same on
// all nodes, and every node runs again without help.
//
// The nemesis (nemesis*_test.go) draws a site from a seed: witnesses, a central highlander behind HAProxy, the options of each destination,
// histograms with custom buckets, the storage's dialect and a team's tenant (nemesis_site_test.go). It then causes faults at random; a
// profile says which ones. Meanwhile operators send commands about sources to all nodes and read their status, and all answers must be
// linearizable (package history). An acknowledged sample may be missing only if a cutoff can have dropped it (history.Deduplicated). To
// prove that the checker finds losses, the test removes samples from the record, and the checker must miss them.
//
// HIGHLANDER_SEED repeats the random decisions of a run; each run prints its seed. HIGHLANDER_SOAK=30m repeats the rounds of a test for
// that long. HIGHLANDER_SITES=20 gives the nemesis that many consecutive seeds. A seed always has the same site, but its faults also depend
// on which node leads. Without the permission to make namespaces and mounts the tests are skipped and say why.
//
// Invariants:
//
//	FAU-1 no packet leaves the test: the namespaces are connected with each other only
//	FAU-2 no namespace and no mount outlives the test process, also when it is killed
//	FAU-3 a test sends its requests to a node from the node's own namespace, so they arrive also when the node's link is cut
//
// Controls: in a build for tests (go build -tags seams; server/seams.go) a guard against losses is switched off. The same test and the
// same checker must then find lost samples. That build also sets the clock of a running node, and is the later version in the test of an
// upgrade.
//
// The wire is a program and not a bridge with tc-netem: kernels without that scheduler are common, and a program can cut one direction of
// one pair at an exact instant. Namespaces are anonymous, as names under /run/netns survive a killed test.
package faults
