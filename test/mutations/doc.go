// Package mutations breaks rules of ingest, fsm and egress on purpose, one at a time, and demands that a test notices.
// `make mutations` runs it. The product's files stay as they are: `go test -overlay` compiles a changed copy.
//
//	list_test.go       the mutations, each with the tests that must catch it
//	verify_test.go     those of verify and refill
//	worlds_test.go     those that the simulator's random worlds must catch
//	mutations_test.go  applies them
package mutations
