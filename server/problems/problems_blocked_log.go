package problems

import (
	"fmt"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
)

// IsLogBlocked reports whether a majority of the voters responds, but cannot commit because of a completely full disk.
func (l *Observation) IsLogBlocked() bool {
	_, isBlocked := l.describeBlockedLog("")
	return isBlocked
}

// describeBlockedLog returns the problem of a cluster that has continued without a full node, and has then lost another
// node. The usual remedies fail here: a removal or a join would have to be committed too.
func (l *Observation) describeBlockedLog(subject string) (_ api.Problem, isBlocked bool) {
	count := CountMembers(l.Members)
	if len(count.silentVoters) == 0 || count.FailuresTolerated() < 0 {
		return api.Problem{}, false
	}
	var names []string
	reports := ReadReports(l.Members)
	for _, m := range l.Members {
		// A node reports no refusal if it has no room for a snapshot.
		isStalled := m.Lag != nil && m.Lag.IsMeasured && !m.Lag.IsReceiving
		isBlocking := reports[m.Name].RefusesEntries || isStalled && !m.Health().HasRoom
		if m.Voter && m.Reachable && isBlocking {
			names = append(names, m.Name)
		}
	}
	if count.reachable-len(names) > count.voters/2 {
		return api.Problem{}, false
	}
	full, down := humanize.List(names), humanize.List(count.silentVoters)
	return api.Problem{
		Subject: subject, Effect: api.WritesRejected,
		Text:   fmt.Sprintf("Writes and delivery are waiting for disk space on %s, or for %s to return", full, down),
		Detail: "Too few nodes can store new log entries. The backlog is kept.",
		Action: fmt.Sprintf("Start %s, or remove other files from the volume of %s, or enlarge it. "+
			"Do not empty a data directory: that node could not rejoin, and samples could be lost.", down, full),
	}, true
}
