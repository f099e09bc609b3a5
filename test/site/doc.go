// Package site runs the built binary at a small copy of a real site: a pair of Prometheus servers with the kinds of jobs
// that kube-prometheus configures, Debian's exporters, and a real storage. The servers write the same samples to a group
// with fills and to one without, and the same queries run at the storage and at the servers' own databases.
//
//	site_test.go     the story, and the comparisons that are known to fail
//	targets_test.go  the targets, and each server's way to them
//	server_test.go   the servers and their configuration
//	compare_test.go  the comparisons of queries
//	alarms_test.go   what the status has said meanwhile
package site
