// Package problems detects what needs an operator's attention. The rules are pure functions of an Observation, which
// package status collects. List remembers, shows and logs the problems; History keeps them for the status page.
//
// There is one list, which the status page, the status, the log and the metric show on every node:
//
//	each node: finds its own ─(cluster.Info, every second)─▶ leader: finds those of the cluster, one list
//	each node: shows the list, keeps a history of it ◀─(the leader's status, every two seconds)─┘
//
// Each kind of problem has a function that finds it in an Observation, and an entry in one of the lists in
// problems.go. For example:
//
//	join_unconfigured, cluster_split                     there is a second cluster, or a new disk would start one
//	requests_rejected, samples_too_old, samples_dropped  samples are lost
//	counters_differ                                      highlander has a defect
package problems
