// Package server wires a node: it is the only place where the packages meet.
//
//	data directory ─▶ wal ─▶ fsm ─▶ ingest, egress ─▶ cluster ─▶ web port, admin socket
//
// Open (server.go) builds in that order, and notes after each step how to undo it. Run (run.go) starts everything, and stops it in order
// when its context ends. Leadership is a context: while it lasts, lead runs the work of a leader. When it ends, lead waits for all of it.
//
// The packages are in core. The parts of a node share it, and each has a job and a state of its own:
//
//	gate           whether writes must be rejected now, and whether the node is ready
//	storage        how full the disk is, and when it will be full; reserve: who may write in the log's last room
//	logLimiter     makes room while this node leads: by shares, or by dropping the oldest batches
//	upkeep         raises the feature level, and forgets destinations, while this node leads
//	reporter       the status document, which metrics (metrics.go), problems and the page read too
//	problemFinder  finds problems; problemList remembers, shows and logs them; history keeps them for the page
//	webHandler     the answers of the web port: status page, health checks, reload
//	adminHandler   admin commands
//	reloader       reads the configuration file again; options.go translates it for each package
//	port           a package: listeners with a limited number of connections, TLS and passwords
//
// Invariants:
//
//   - SRV-1: a node sends to destinations and elects sources only while its function lead runs.
//   - SRV-2: an orderly stop rejects new writes first, then finishes those in flight, then commits cursors and
//     counters, then gives leadership away. Each step is bounded, so a stop takes less than 3 s whatever hangs.
//   - SRV-3: the web port changes nothing but by writes (and reload, where enabled). Admin commands come over the
//     unix socket, or over the cluster port from a member that was asked there.
//   - SRV-4: a reload takes effect whole or not at all.
//   - SRV-5: a client whose password was correct once does not wait behind wrong passwords, until the web configuration file changes.
//     Passwords are not stored.
//
// Problems. What an operator should know now is one list, which page, status, log and metric show on every node:
//
//	each node: finds its own ─(cluster.Info, every second)─▶ leader: finds those of the cluster, one list
//	each node: shows the list, keeps a history of it ◀─(the leader's status, every two seconds)─┘
//
// Each kind of problems has a function that finds it in an observation, and a line in a table (problems.go). The kinds are those of the
// design, and six more:
//
//	join_unconfigured, cluster_split                     there is a second cluster, or a new disk would start one
//	requests_rejected, samples_too_old, samples_dropped  samples are lost
//	counters_differ                                      highlander has a defect
//
// docs/guarantees.md lists the faults, with what a user sees of each and what is lost. It is part of this package's contract. DECISIONS.md
// has the reasons.
package server
