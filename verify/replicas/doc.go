// Package replicas determines what is compared with what: which servers form a group, where the storage keeps that
// group, and under which labels. A Group then reads the servers and the storage with the same labels.
//
//	node.go    what a node's configuration does to samples
//	open.go    which servers form a group
//	unread.go  which servers were not read, and which groups they may belong to
//	entry.go   which entry of a server's remote_write is meant
//	tenant.go  which tenant is read, and which one a refill would write to
//	naming.go  the labels that a server's series has in the storage
//	group.go   what is learned of a group before its first comparison
//	added.go   which of the series that a query shows are the storage's own, and which labels it adds
//	sites.go   sites that only look like replicas
//	present.go when the servers have last scraped
//	delay.go   metrics whose timestamps are older than their scrapes
//	merged.go  series of one server that differ only in a replica label
//	read.go    reads of the servers and of the storage
//	split.go   native histograms that a storage keeps as several series
//	classic.go native histograms that a node delivers as classic ones
//	converted.go  native histograms that a server sends as classic ones
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - entry: the remote_write entry of a server that leads to the storage.
//   - rules: the write_relabel_configs of the entry and of the destination.
//   - common labels: the labels that all series of a server get on the way to the storage.
//   - added labels: the labels that the storage itself adds to every series, as Thanos does.
//   - copy: a stored series that has all labels of a server's series, and possibly more.
//   - site: a separate installation that only looks like a replica; its series are stored alongside the others'.
//   - route: a server's group and tenant in the cluster, and the tenant under which the storage is queried.
//   - probe: a period of a few minutes in which the storage is searched for some series of the group.
//   - locate: to find out how a group appears in the storage, once per run; LocatedAt is the present for that run.
package replicas
