// Package server wires a node: it is the only place where the packages meet.
//
//	data directory ─▶ wal ─▶ fsm ─▶ ingest, egress ─▶ cluster ─▶ web port, admin socket
//
// Open (server.go) builds in that order, and notes after each step how to undo it. Run (run.go) starts everything, and stops it in order
// when its context ends. Leadership is a context: while it lasts, lead runs the work of a leader. When it ends, lead waits for all of it.
//
// The parts of a node are packages below server, except text and api, which the tools use too. Each names
// what it needs in its Deps, and imports only those above it in this list:
//
//	text, loop  numbers and durations for people; periodic work
//	legacy      converts a data directory of release 0.1.0
//	datadir     whether this build knows the format of a data directory
//	memory      how much memory the process may use
//	repair      rebuilds a damaged data directory
//	api         the data that a node exchanges with the command line
//	disk        how much room there is
//	lease       one refill at a time writes to a group
//	unattended  runs verify and refill as child processes, while this node leads
//	gate        whether writes are accepted
//	problems    a pure function from observations to problems
//	status      collects the observations, and alone owns the result: status document, problems, metrics
//	web, admin  the handlers of the web port and of admin commands
//
// Some parts need each other. late (adapters.go) binds them, and nothing is served before Run. These jobs are here:
//
//	reloader  reads the configuration file again; options.go translates it for each package
//	upkeep    raises the feature level, and forgets destinations, while this node leads
//	port      a package: listeners with a limited number of connections, TLS and passwords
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
