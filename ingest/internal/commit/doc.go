// Package commit writes into the Raft log: the batches of requests, commands, and the counts of samples that are in no
// batch. It decides nothing about samples.
//
//	log.go           Log: commands, and the outcome of proposed batches
//	batches.go       cuts a request into batches, gives them their id, and proposes them
//	compression.go   stores batches in columns or as zstd while a backlog grows
//	counters.go      Counters: deduplicated, duplicate and rejected samples, and the requests of standbys
package commit
