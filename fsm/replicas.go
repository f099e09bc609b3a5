package fsm

import "fmt"

// ReplicasSeen records that two sources of a group have been found to be replicas. The record lasts as long as the
// group. It needs Level9.
type ReplicasSeen struct {
	Group GroupID `json:"group"`
	Time  int64   `json:"time"`
}

func (r *ReplicasSeen) encodeOrDecode(c *codec) {
	r.Group.encodeOrDecode(c)
	c.ints(&r.Time)
}

// applyTo records that the leader has found two sources of the group to be replicas of each other. The record stays
// when one of them stops sending.
func (r *ReplicasSeen) applyTo(s *state, _ uint64) error {
	if s.featureLevel < Level9 {
		return needsLevel("the record of replicas", Level9)
	}
	g := s.groups.byID[r.Group]
	if g == nil {
		return fmt.Errorf("record replicas: %w", s.groups.unknownGroup(r.Group))
	}
	g.hasHadReplicas = true
	return nil
}

// HasHadReplicas reports whether the leader has ever found two sources of a group to be replicas of each other, even if
// only one of them is sending now. It is false below feature level 9, which does not record this.
func (f *FSM) HasHadReplicas(id GroupID) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.state.groups.find(id).hasHadReplicas
}
