// Package harness runs the built highlander binary and the programs around it, as an operator would.
//
//	sources ─▶ Cluster of Nodes (real processes) ─▶ Storage, the fake storage
//	   │                                              │
//	   └── requests and answers ─▶ history.Log ◀── what arrived
//
// A Rig has one of each, and most tests are written with it: Pair starts a current source and a standby, and Finish checks history and
// counters. expect.Eventually is the only way to wait. When it gives up, it lists the lines that led to it, so a function that only waits
// needs no t.Helper. Prometheus, VictoriaMetrics, vmagent and HAProxy come from Debian's packages.
//
// Invariants:
//
//	HAR-1 the harness imports no package of highlander: it knows flags, paths, metrics and JSON only as operators see them
//	HAR-2 a process that a test starts ends at the end of the test, also when the test binary is killed
//	HAR-3 a test waits for a condition, for a minute at most; it never sleeps for a guessed time
//	HAR-4 the answer to a request is recorded before the source sends the next one
//
// Ports are below the range that the kernel gives to outgoing connections, so that a node that was down finds its port free. The fake
// storage is an http.Handler in the test's process, so that its faults are plain Go values. Status documents are decoded into types of this
// package, so that a renamed field breaks a test.
package harness
