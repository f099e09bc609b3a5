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
//
// # Terms
//
//	subject         what a problem is about, such as a node's name or TENANT/GROUP/SOURCE
//	effect          the harm of a problem, such as lost data, which makes it critical
//	action          the advice that is shown with a problem
//	member          a node of the cluster
//	log             the Raft log, which holds the accepted samples until they are delivered
//	batch           one log entry with samples of one request
//	feature level   the format version that all nodes have agreed on; fsm.Level5 is level 5
//	group           the sources of one tenant that scrape the same targets; usually an HA pair
//	source          one Prometheus server, or another remote-write sender
//	current source  the source of a group whose samples are sent to the storage
//	standby         any other source of the group; its recent requests are buffered
//	silent          describes a source that has sent nothing for much longer than usual
//	switchover      a change of a group's current source
//	pin             an operator's order that a source stays current, even if it is silent
//	path            one remote_write entry of a server that has a separate entry for each node
//	replica         a source that scrapes the same targets as another one
//	stranger        a standby that shares no target with the current source
//	fill            a standby's sample that is stored because the current source has none for that time
//	withheld        describes a standby's samples that are missing from the log, but are unsafe to store
//	unexamined      describes a standby's samples that were discarded without a comparison with the log
//	cut off         describes old samples that were discarded without evidence that they are duplicates
//	destination     an entry in highlander's remote_write, which writes to one storage
//	registered      describes a destination that is in the replicated state, and so has a backlog
//	backlog         the samples that a destination has not delivered yet
//	regrouped       sent series by series instead of scrape by scrape, which takes far fewer bytes
//	reject, refuse  highlander rejects the samples of a source, and a storage refuses those of highlander
//	drop            to discard samples that highlander had accepted, and count them
//	dead letter     samples that a storage has refused permanently, kept with the storage's response
//	replay          sending a part of the log to a destination again
//	held samples    samples that a storage has refused as too old, which stay in the log for a replay
//	gap             a period whose samples are missing for a whole group or destination
//	refill          reading a missing period from the Prometheus servers' own databases, and delivering it
//	verify          the command that compares a storage with the Prometheus servers
//	finding         a difference that verify has found; it is open until it is resolved or acknowledged
//	repair          rebuilding a damaged data directory from what can still be read
//	kind            the name of a type of problem, such as node_down
//	report          what a node tells the others about itself (NodeReport), or the callback that takes a found problem
//	lag             the age of a source's newest sample
//	pairing         how long two sources were sending at the same time, and how long the group had only one before
//	backfill        storing the new current source's buffered requests at a switchover
//	unnamed sender  a server whose requests name no source, so that its address serves as its name
//	contact         the result of this node's last attempt to reach an address of cluster.join
//	link            the network connection from the leader to a storage
//	repeat          a request that is sent to a storage again, because the outcome of the first attempt is unknown
//	forget          the command that removes a source, a group or a destination from the replicated state
package problems
