// Package arch tests that packages import each other only as this drawing allows:
//
//	cmd/highlander ─▶ cmd/server ─▶ cmd/internal/… ─▶ { config, cluster, wal, fsm, ingest, egress }
//	ingest ─▶ fsm      egress ─▶ fsm      fsm, wal, cluster, config ─▶ no sibling      test ─▶ cmd/server, fsm
//	cmd/server, cmd/internal/…, ingest, egress ─▶ internal/compact ─▶ no sibling
//	ingest, egress ─▶ internal/sitelink ─▶ no sibling
//	config, egress ─▶ internal/urlkey ─▶ no sibling
//	cmd/internal/…, config, egress ─▶ internal/auth ─▶ no sibling
//
// cmd/internal/node has what runs in a node, and cmd/internal/tools the commands that talk to one. They share only text,
// api and proof. Each package imports only those to its left, and cmd/server/port:
//
//	node:   text ◀─ api ◀─ proof ◀─ loop ◀─ disk ◀─ gate ◀─ failover ◀─ problems ◀─ status ◀─ web, admin
//	tools:  text ◀─ api ◀─ proof ◀─ client, compare ◀─ fetch, doctor ◀─ replicas, absence ◀─ walk ◀─ verify ◀─ refill
//	        text ◀─ api ◀─ proof ◀─ clusterplan, openmetrics
//
// The same holds for the rooms below egress/internal, and for those below ingest/internal:
//
//	chance ◀─ backlog ◀─ payload ◀─ fixture ◀─ flow ◀─ verdict ◀─ probe ◀─ cursor ◀─ plan ◀─ send
//	offheap ◀─ decode ◀─ commit ◀─ recent ◀─ fill ◀─ cutoff ◀─ late ◀─ merge ◀─ elect ◀─ route ◀─ fixture
//
// Only its parent and the other sub-packages of that parent may import a sub-package. An exception is fsm/wire: packages that may import
// fsm may import it too. Only cmd/server connects the parts of a node. cmd/highlander may also import config, and wal and fsm to read the
// files of a stopped node. The tools may import ingest/holes, whose rules they share with a node.
// cmd/internal/node/datadir may import cluster/raftstore, to replace files durably.
package arch
