// Package replicas determines what is compared with what: which servers form a group, where the storage keeps that
// group, and under which labels. A Group then reads the servers and the storage with the same labels.
//
//	node.go    what a node's configuration does to samples
//	open.go    which servers form a group
//	entry.go   which entry of a server's remote_write is meant
//	tenant.go  which tenant is read, and which one a refill would write to
//	naming.go  the labels that a server's series has in the storage
//	group.go   what is learned of a group before its first comparison
//	added.go   which of the series that a query shows are the storage's own, and which labels it adds
//	sites.go   sites that only look like replicas
//	present.go when the servers have last scraped
//	delay.go   metrics whose timestamps are older than their scrapes
//	read.go    reads of the servers and of the storage
//	split.go   native histograms that a storage keeps as several series
package replicas
