// Package problems detects what needs an operator's attention. The rules are pure functions of an Observation, which
// package status collects. List remembers, shows and logs the problems; History keeps them for the status page.
//
// There is one list, which the status page, the status, the log and the metric show on every node:
//
//	each node: finds its own ─(cluster.Info, every second)─▶ leader: finds those of the cluster, one list
//	each node: shows the list, keeps a history of it ◀─(the leader's status, every two seconds)─┘
//
// Each kind of problem has a rule that finds it in an Observation, an entry in one of the lists in problems.go, and a
// row of properties (api.Traits). A rule sets a cause if problems of several destinations or nodes may be shown as one.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//	effect      the harm of a problem, such as lost data, which makes it critical
//	cause       what problems must share to be merged (api.Problem.Cause); never derived from their wording
//	action      the advice that is shown with a problem
//	member      a node of the cluster
//	stranger    a standby that shares no target with the current source
//	unexamined  describes a standby's samples that were discarded without a comparison with the log
//	cut off     describes old samples that were discarded without evidence that they are duplicates
//	repair      rebuilding a damaged data directory from what can still be read
//	kind        the name of a type of problem, such as node_down
//	report      what a node tells the others about itself (NodeReport), or the callback that takes a found problem
//	lag         the age of a source's newest sample
//	pairing     how long two sources were sending at the same time, and how long the group had only one before
//	contact     the result of this node's last attempt to reach an address of cluster.join
//	link        the network connection from the leader to a storage
package problems
