// Package store has the storages of the simulator and of the delivery tests. They run on the clock of testing/synctest,
// and have no faults of their own, except for heads that are down.
//
//	store.go     the kinds of storage, and their accounts
//	request.go   the HTTP side: proxies, compression, and both versions of remote write
//	heads.go     an account made of Prometheus' TSDB
//	victoria.go  an account like those of VictoriaMetrics
package store
