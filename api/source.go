package api

import (
	"cmp"
	"time"
)

// The states of a path.
const (
	PathInUse  = "in_use" // the group's samples are accepted from it
	PathReady  = "ready"
	PathSilent = "silent"
)

// PathStatus describes a path: one remote_write entry of a server that has an entry for each node.
type PathStatus struct {
	Name            string    `json:"name"` // empty for an entry without highlander_path
	State           string    `json:"state"`
	FirstRequestAt  time.Time `json:"first_request_at,omitzero"`
	LastRequestAt   time.Time `json:"last_request_at,omitzero"`
	IntervalSeconds float64   `json:"interval_seconds,omitzero"`
	NewestSampleAt  time.Time `json:"newest_sample_at,omitzero"`
}

// NameText returns the label under which the path is listed below its server.
func (p PathStatus) NameText() string { return "via " + cmp.Or(p.Name, "no path") }

// StateText returns the state for display.
func (p PathStatus) StateText() string {
	if p.State == PathInUse {
		return "in use"
	}
	return p.State
}

// AsSource returns the status of one path of a server as if it were a source. The result has the path's own times, and
// the server's other fields. Its state is standby or silent, never current.
func (p PathStatus) AsSource(server *SourceStatus) SourceStatus {
	s := *server
	s.Paths = nil
	s.State = "standby"
	if p.State == PathSilent {
		s.State = "silent"
	}
	s.FirstRequestAt = p.FirstRequestAt
	s.LastRequestAt = p.LastRequestAt
	s.IntervalSeconds = p.IntervalSeconds
	s.NewestSampleAt = p.NewestSampleAt
	return s
}

// FromText names the old source of a switchover, with its path.
func (s *Switchover) FromText() string { return withPath(s.From, s.FromPath) }

// ToText names the new source of a switchover, with its path.
func (s *Switchover) ToText() string { return withPath(s.To, s.ToPath) }

func withPath(server, path string) string {
	if path == "" {
		return server
	}
	return server + " via " + path
}

// StandbySamples says what has become of the samples that a group's standbys have sent. Sent is the sum of the others.
type StandbySamples struct {
	Sent       uint64            `json:"sent"`
	Stored     uint64            `json:"stored"`
	Covered    uint64            `json:"covered"`    // the log has their series, with no hole at that time
	Withheld   map[string]uint64 `json:"withheld"`   // by reason; not in the log, but storing them could be wrong
	Unexamined map[string]uint64 `json:"unexamined"` // by reason; these may be estimates
	Pending    uint64            `json:"pending"`    // in the standby buffer
}

// Throughput compares the samples that all sources have sent with those that were accepted for the destinations. It
// leaves out those that are pending.
type Throughput struct {
	In  uint64 `json:"in"`
	Out uint64 `json:"out"`
}

// OwnTarget is a job in which the current source and a standby each have one target that the other has not.
type OwnTarget struct {
	Job       string `json:"job"`
	OfCurrent string `json:"of_current"` // its instance
	OfStandby string `json:"of_standby"`
}
