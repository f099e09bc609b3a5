package harness

import (
	"fmt"
	"slices"
	"time"
)

// Status holds those fields of the status document (GET /api/v1/status) that tests read.
type Status struct {
	Problems []Problem
	Node     struct{ ID, UUID, Role string }
	Cluster  struct {
		UUID, Leader string
		Term         uint64
		Nodes        []NodeStatus
		FeatureLevel uint64 `json:"feature_level"` // the log may have entries of this level: all nodes know them
	}
	Groups       []Group
	Destinations []Destination
	Storage      struct {
		FirstIndex uint64 `json:"first_index"`
		LastIndex  uint64 `json:"last_index"`
		WALBytes   int64  `json:"wal_bytes"`
		Full       bool
	}
	Stale bool
}

// Problem is something that an operator should know.
type Problem struct {
	Kind, Severity, Text, Action, Subject string
	Detail                                string
	Since                                 time.Time
}

// NodeStatus is one node of the cluster.
type NodeStatus struct {
	ID, UUID         string
	Voter, Reachable bool
	AppliedIndex     uint64 `json:"applied_index"`
}

// Group is one group of sources.
type Group struct {
	Tenant, Name, Current, Pinned, Promoted string
	Epoch                                   uint64
	Sources                                 []SourceStatus
	Samples                                 struct {
		Received, Accepted, Deduplicated, Duplicate uint64
		Rejected                                    map[string]uint64
	}
	Standby     struct{ Requests, Buffered, Discarded, Backfilled uint64 }
	Switchovers []Switchover
	Report      *SiteReport // nil unless the group is a site that has reported
}

// SiteReport is what a site has last reported to a central highlander.
type SiteReport struct {
	Source       string
	At           time.Time
	Nodes        int
	NodesUp      int    `json:"nodes_up"`
	BacklogBytes uint64 `json:"backlog_bytes"`
}

// SourceStatus is one source of a group.
type SourceStatus struct {
	Name, State    string
	Weight, Filled uint64
	NewestSampleAt time.Time `json:"newest_sample_at"`
}

// Switchover is one change of a group's current source.
type Switchover struct {
	Epoch                    uint64
	From, To, Reason         string
	Backfilled, Deduplicated uint64
	LargestGapSeconds        float64 `json:"largest_gap_seconds"`
}

// Destination is one remote-write endpoint.
type Destination struct {
	Name, URL, State, Error string
	Compression             string
	Cursor                  uint64
	Backlog                 struct{ Entries, Samples, Bytes uint64 }
	Samples                 struct {
		Accepted, Delivered uint64
		DeadLetter          uint64 `json:"dead_letter"`
		Dropped             map[string]uint64
	}
}

// NotDelivered counts the accepted samples that the destination will not get: dropped ones and dead letters.
func (d Destination) NotDelivered() uint64 {
	return d.Samples.DeadLetter + sumCounts(d.Samples.Dropped)
}

func sumCounts(counts map[string]uint64) (n uint64) {
	for _, count := range counts {
		n += count
	}
	return n
}

func findFirst[T any](list []T, is func(T) bool) (found T, ok bool) {
	if i := slices.IndexFunc(list, is); i >= 0 {
		return list[i], true
	}
	return found, false
}

// Group returns the group with this name that belongs to no tenant.
func (s Status) Group(name string) (Group, bool) {
	return findFirst(s.Groups, func(g Group) bool { return g.Name == name && g.Tenant == "" })
}

// Source returns the source with this name, or the zero value if there is none.
func (g Group) Source(name string) SourceStatus {
	s, _ := findFirst(g.Sources, func(s SourceStatus) bool { return s.Name == name })
	return s
}

// Destination returns the destination with this name.
func (s Status) Destination(name string) (Destination, bool) {
	return findFirst(s.Destinations, func(d Destination) bool { return d.Name == name })
}

// FindNode returns the node with this ID.
func (s Status) FindNode(id string) (NodeStatus, bool) {
	return findFirst(s.Cluster.Nodes, func(m NodeStatus) bool { return m.ID == id })
}

// Problem returns the first problem of this kind, or the zero value if there is none.
func (s Status) Problem(kind string) Problem {
	p, _ := findFirst(s.Problems, func(p Problem) bool { return p.Kind == kind })
	return p
}

// CheckBalance returns an error that names the first group or destination whose counters do not add up.
func (s Status) CheckBalance() error {
	for _, g := range s.Groups {
		if n := g.Samples.Accepted + g.Samples.Deduplicated + g.Samples.Duplicate + sumCounts(g.Samples.Rejected); n != g.Samples.Received {
			return fmt.Errorf("group %s accounts for %d samples of %+v", g.Name, n, g.Samples)
		}
	}
	for _, d := range s.Destinations {
		if n := d.Samples.Delivered + d.Backlog.Samples + d.NotDelivered(); n != d.Samples.Accepted {
			return fmt.Errorf("destination %s accounts for %d samples of %+v, backlog %+v", d.Name, n, d.Samples, d.Backlog)
		}
	}
	return nil
}
