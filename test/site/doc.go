// Package site runs the built binary at a small copy of a real site: a pair of Prometheus servers with the kinds of jobs
// that kube-prometheus configures, Debian's exporters, and a real storage. The servers write the same samples to a group
// with fills and to one without, and the same queries run at the storage and at the servers' own databases.
//
//	site_test.go     the story
//	targets_test.go  the targets, and each server's way to them
//	server_test.go   the servers and their configuration
//	compare_test.go  the comparisons of queries
//	verify_test.go   what `highlander verify` says of the same storage
//	alarms_test.go   what the status has said meanwhile
//
// Beside it run trials of senders that are not alike. Each has a node of its own, and all of a test run at once.
//
//	trial_test.go     the node and the storages of a trial, and its checks
//	pair_test.go      a pair of Prometheus servers whose configurations can change
//	unlike_test.go    the list of the trials with such a pair
//	rollouts_test.go  a change reaches one server first, or only one
//	lasting_test.go   the servers differ from the start
//	counters_test.go  what has become of the standby's samples
//	sender_test.go    generated senders, each with an address of its own
//	unnamed_test.go   the trials with such senders
//
// kubernetes_test.go has trials with the defaults of kube-prometheus and kube-prometheus-stack. monitors_test.go has
// their scrape configurations and targets. Debian 12's Prometheus has no track_timestamps_staleness, so that part needs
// a newer version in HIGHLANDER_SITE_PROMETHEUS.
//
// All these tests need HIGHLANDER_RELEASE=1, and `make exporters`.
package site
