// Package server wires a node: it is the only place where the packages meet.
//
//	data directory ─▶ wal ─▶ fsm ─▶ ingest, egress ─▶ cluster ─▶ web port, admin socket
//
// Open (server.go) builds in that order, and notes after each step how to undo it. Run (run.go) starts everything, and stops it in order
// when its context ends. Leadership is a context: while it lasts, lead runs the work of a leader. When it ends, lead waits for all of it.
//
// The parts of a node are packages, listed here in the order in which data passes them:
//
//	start     logqueue, memlimit  keep logging from blocking, and the process within its memory
//	          datadir             checks the data directory's format; datadir/legacy converts that of 0.1.0
//	          repair              rebuilds a damaged data directory
//	write     listener            connections, TLS and passwords
//	          admission, disk     whether writes are accepted, and how much space the log has
//	delivery  failover            hands the leadership over if only this node cannot accept or deliver samples
//	          autoverify          runs verify and refill as child processes
//	report    traffic, uptime     measure what the log receives, and record each destination's outages
//	          status, problems    collect the observations, and derive the problems, status document and metrics
//	          web, admin          serve them on the web port and the admin socket, and carry out commands
//
// Some parts need each other. late (adapters.go) binds them, and nothing is served before Run. This package itself
// reloads the configuration (reloader), raises the feature level and forgets destinations (upkeep).
//
// Invariants:
//
//   - SRV-1: a node sends to destinations and elects sources only while its function lead runs.
//   - SRV-2: an orderly stop rejects new writes first, then finishes those in flight, then commits cursors and
//     counters, then gives leadership away. Each step is bounded, so a stop takes less than 3 s, plus a raised
//     cluster.election_timeout. Only a stuck task of the leader delays it further, until CLU-9 ends the process.
//   - SRV-3: the web port changes nothing but by writes (and reload, where enabled). Admin commands come over the
//     unix socket, or over the cluster port from a member that was asked there.
//   - SRV-4: a reload takes effect whole or not at all.
//   - SRV-5: a client whose password was correct once does not wait behind wrong passwords, until the web configuration file changes.
//     Passwords are not stored.
//
// docs/guarantees.md lists the faults, with what a user sees of each and what is lost. It is part of this package's contract. DECISIONS.md
// has the reasons.
package server
