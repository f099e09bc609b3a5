package merge

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/standby"
)

// cutOffMemory is how long a CutOff is reported after its last sample was counted.
const cutOffMemory = time.Hour

// CutOff counts the old samples of a group that were dropped without evidence that they are duplicates: their series
// are not in the log, and their source is not known to be a replica. Either a switchover has cut them off, or a standby
// did not catch up in time.
type CutOff struct {
	Source  string // the last such server
	Samples uint64
	at      time.Time
}

type cutOffs struct {
	mu     sync.Mutex
	groups map[fsm.GroupID]CutOff
}

// recordCutOff records, for the status, that samples of a source were dropped without evidence that they are
// duplicates. It logs a warning when the group gets its CutOff.
func (m *Merger) recordCutOff(source standby.Source, samples uint64) {
	if samples == 0 {
		return
	}
	c := &m.tables.cutOffs
	c.mu.Lock()
	defer c.mu.Unlock()
	id := source.Group
	server := fsm.ServerOf(source.Name)
	if c.groups[id].Samples == 0 {
		m.deps.Logger.Warn("old samples of a source are not stored; they are lost unless another source of its group has sent them",
			"tenant", id.Tenant, "group", id.Name, "source", server)
	}
	if c.groups == nil {
		c.groups = map[fsm.GroupID]CutOff{}
	}
	c.groups[id] = CutOff{Source: server, Samples: c.groups[id].Samples + samples, at: m.deps.Now()}
}

// recordWithheldBacklog reports a standby's samples as possibly lost (see CutOff), because they were dropped as too old
// for the table to judge. It ignores them if their source was found to be a replica while they waited in the buffer,
// because the current source has then scraped the same targets.
func (m *Merger) recordWithheldBacklog(source standby.Source, samples uint64) {
	if samples > 0 && !m.tables.isKnownReplica(source.Group, fsm.ServerOf(source.Name)) {
		m.recordCutOff(source, samples)
	}
}

// isKnownReplica reports whether the last comparison of a group's sources has found a standby to be a replica.
func (f *tables) isKnownReplica(id fsm.GroupID, server string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.groups[id] != nil && slices.Contains(f.groups[id].replicas, server)
}

// forgetOfReplicas removes the group's CutOff if its source has turned out to be a replica. The dropped samples were
// then duplicates, and there is no loss to report.
func (c *cutOffs) forgetOfReplicas(id fsm.GroupID, replicas []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.Contains(replicas, c.groups[id].Source) {
		delete(c.groups, id)
	}
}

// RecentlyCutOff returns, by group, the samples that were dropped without evidence that another source had delivered
// them. It forgets a group cutOffMemory after its last such sample.
func (m *Merger) RecentlyCutOff() map[fsm.GroupID]CutOff {
	c := &m.tables.cutOffs
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.groups, func(_ fsm.GroupID, cut CutOff) bool { return m.deps.Now().Sub(cut.at) > cutOffMemory })
	return maps.Clone(c.groups)
}
