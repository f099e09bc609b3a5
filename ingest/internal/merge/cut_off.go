package merge

import (
	"maps"
	"sync"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// cutOffMemory is for how long samples that were cut off unexamined are reported.
const cutOffMemory = time.Hour

// CutOff counts the samples that switchovers of a group have left out without evidence: the log lacks their series, and
// their source is not known to be a replica.
type CutOff struct {
	Source  string // the last such server
	Samples uint64
	at      time.Time
}

type cutOffs struct {
	mu     sync.Mutex
	groups map[fsm.GroupID]CutOff
}

// recordCutOff is called for each request of a new source that is committed.
func (m *Merger) recordCutOff(w *write) {
	if w.unexamined == 0 {
		return
	}
	c := &m.cutOffs
	c.mu.Lock()
	defer c.mu.Unlock()
	id := w.Source.Group
	server := fsm.ServerOf(w.Source.Name)
	if c.groups[id].Samples == 0 {
		m.deps.Logger.Warn("old samples of the new current source are not stored; they are lost unless it is a replica of the former one",
			"tenant", id.Tenant, "group", id.Name, "source", server)
	}
	if c.groups == nil {
		c.groups = map[fsm.GroupID]CutOff{}
	}
	c.groups[id] = CutOff{Source: server, Samples: c.groups[id].Samples + w.unexamined, at: m.deps.Now()}
}

// RecentlyCutOff returns what has been cut off of each group lately.
func (m *Merger) RecentlyCutOff() map[fsm.GroupID]CutOff {
	c := &m.cutOffs
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.groups, func(_ fsm.GroupID, cut CutOff) bool { return m.deps.Now().Sub(cut.at) > cutOffMemory })
	return maps.Clone(c.groups)
}
