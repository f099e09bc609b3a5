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
//	converted.go  native histograms that a server sends as classic ones
//
// # Terms
//
//   - group: the Prometheus servers that are replicas of each other, usually an HA pair.
//   - node: a highlander process; it assigns each server to a group and a tenant.
//   - storage: the remote storage that highlander writes to.
//   - destination: a remote_write entry of highlander, which leads to one storage.
//   - entry: the remote_write entry of a server that leads to the storage.
//   - path: one of several entries with which a server sends the same samples to different nodes.
//   - rules: the write_relabel_configs of the entry and of the destination.
//   - replica label: the external label that tells the servers of a group apart; it is removed on the way.
//   - own labels: those in a server's database (Series.Own), as opposed to those in the storage (Series.Labels).
//   - common labels: the labels that all series of a server get on the way to the storage.
//   - added labels: the labels that the storage itself adds to every series, as Thanos does.
//   - copy: a stored series that has all labels of a server's series, and possibly more.
//   - site: a separate installation that only looks like a replica; its series are stored alongside the others'.
//   - route: a server's group and tenant in the cluster, and the tenant under which the storage is queried.
//   - probe: a period of a few minutes in which the storage is searched for some series of the group.
//   - locate: to find out how a group appears in the storage, once per run; LocatedAt is the present for that run.
//   - delay: how far the timestamps that an exporter sets lag behind its scrapes.
//   - weight: the memory that series need, in units of one float sample.
//   - refill: a run that sends the storage the samples that only the servers have.
package replicas
