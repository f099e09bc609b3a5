package commit

import (
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/standby"
)

// The outcomes of the standbys' samples go into the log with the other counters, in entries of their own.

// standbyCounts are the outcomes of a group since the last commit.
type standbyCounts struct {
	outcomes     standby.Outcomes
	alsoReceived uint64
}

// AddOutcomes counts samples whose requests have left the standby buffer. alsoReceived is how many of them are also
// included in the group's other counters.
func (c *Counters) AddOutcomes(id fsm.GroupID, outcomes standby.Outcomes, alsoReceived uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	counts := c.standbys[id]
	for o, samples := range outcomes {
		counts.outcomes[o] += samples
	}
	counts.alsoReceived += alsoReceived
	c.standbys[id] = counts
}

// SetPending notes how many samples of each group are in the standby buffer. Each group whose number has changed gets
// an entry in c.standbys, even an empty one, so that the next commit includes the group.
func (c *Counters) SetPending(pending map[fsm.GroupID]uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	noteChanges := func(among map[fsm.GroupID]uint64) {
		for id := range among {
			if counts := c.standbys[id]; pending[id] != c.buffered[id] {
				c.standbys[id] = counts
			}
		}
	}
	noteChanges(pending)
	noteChanges(c.buffered)
	c.buffered = pending
}

// standbyGroupBytes is an upper bound on the encoded size of one group's counts, excluding its names.
const standbyGroupBytes = 400

// takeStandbyCounts removes as many groups' outcomes from c.standbys as fit into one log entry, and returns them as a
// command with the next sequence number. Withheld and unexamined samples are counted by reason. Pending is the number
// of samples that are still in the standby buffer, and AlsoReceived is how many of the counted ones are in the group's
// other counters too. The caller holds mu.
func (c *Counters) takeStandbyCounts() *fsm.StandbyCounts {
	c.number++
	change, size := &fsm.StandbyCounts{Origin: c.origin, Seq: c.number}, 0
	for id, counts := range c.standbys {
		if size += standbyGroupBytes + len(id.Tenant) + len(id.Name); size > countersBytesMax {
			break
		}
		samples := fsm.StandbySamples{
			Stored: counts.outcomes[standby.Stored], Covered: counts.outcomes[standby.Covered],
			Withheld: map[string]uint64{}, Unexamined: map[string]uint64{},
			Pending: c.buffered[id], AlsoReceived: counts.alsoReceived,
		}
		for i, n := range counts.outcomes {
			switch o := standby.Outcome(i); {
			case n == 0, o == standby.Stored, o == standby.Covered:
			case o.IsWithheld():
				samples.Withheld[o.String()] = n
			default:
				samples.Unexamined[o.String()] = n
			}
		}
		change.Groups = append(change.Groups, fsm.GroupStandbyCounts{Group: id, Samples: samples})
		delete(c.standbys, id)
	}
	return change
}
