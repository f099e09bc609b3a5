// Package failover checks that the followers could deliver, and moves the leadership away from a node that cannot
// accept or deliver samples while another node can.
//
// The leader learns who has access to the destinations from a survey: it asks all healthy nodes to send an empty write
// at the same moment. Only differences between the nodes count, so an outage of the storage or of a shared link causes
// neither a report nor a handover.
//
// server/DECISIONS.md has the reasons.
package failover
