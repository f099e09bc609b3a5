// Package replicas determines what is compared with what: which servers form a group, where the storage keeps that
// group, and under which labels. A Group then reads the servers and the storage with the same labels.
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
