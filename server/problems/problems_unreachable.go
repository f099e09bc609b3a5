package problems

import (
	"fmt"
	"slices"
	"strings"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/internal/humanize"
)

// hasKnownFailure reports whether a node is unreachable for a known reason, such as a TLS error. Such a node may be
// running, so the advice must not be to start it, or to recover the cluster without it.
func hasKnownFailure(m cluster.NodeStatus) bool { return !m.Reachable && m.Failure != "" }

// describeFailedMembers returns the text and the action of the problem no_majority, for a node that knows why it cannot
// connect to some members, such as a TLS error. Members that are unreachable for no known reason (absent) are probably
// stopped, so the action also advises starting them.
func (l *Observation) describeFailedMembers() (sentence, action string) {
	var names, failures, absent []string
	for _, m := range l.Members {
		if hasKnownFailure(m) {
			names, failures = append(names, m.Name), append(failures, m.Failure)
		} else if !m.Reachable {
			absent = append(absent, m.Name)
		}
	}
	sentence = fmt.Sprintf("%s rejects writes: it cannot connect to %s: %s", l.Self, humanize.List(names), strings.Join(failures, "; "))
	return sentence, adviseOnFailures(failures, absent)
}

// splitContacts returns the known causes of failed contacts, and the addresses at which nobody accepts connections.
func splitContacts(contacts []cluster.Contact) (failures, absent []string) {
	for _, c := range contacts {
		if c.Failure != "" {
			failures = append(failures, c.Failure)
		} else if !c.Responded {
			absent = append(absent, c.Address)
		}
	}
	return failures, absent
}

// failureAdvice gives the action for a failure whose text contains one of the words.
var failureAdvice = []struct {
	words  []string
	action string
}{
	{[]string{"certificate", "TLS", "tls:"}, "Check cluster.tls on both sides with `highlander doctor`: the CA file of each node must contain " +
		"the CA of every other node's certificate. " + bundleAdvice},
	{[]string{"another data directory"}, "A node with an empty disk can join only while the others have a majority. " +
		"If its old data directory still exists, restart it with that directory. Otherwise see \"No majority\" in the runbook."},
	{[]string{"lookup "}, "Fix the name in DNS, or the address in cluster.join."},
	{[]string{"is not responding"}, "Check whether the process there is suspended or overloaded, and whether a proxy is in between."},
}

// adviseOnFailures returns the action for nodes that cannot be reached. failures are the error messages of the
// connections; the advice is chosen by words in them. absent are the nodes that accept no connection, which the
// operator should start.
func adviseOnFailures(failures, absent []string) string {
	all := strings.Join(failures, "\n")
	var actions []string
	for _, advice := range failureAdvice {
		if slices.ContainsFunc(advice.words, func(words string) bool { return strings.Contains(all, words) }) {
			actions = append(actions, advice.action)
		}
	}
	if len(actions) == 0 {
		actions = append(actions, "Fix the cause in the error. The other node's log has details.")
	}
	if len(absent) > 0 {
		actions = append(actions, fmt.Sprintf("Also start %s.", humanize.List(absent)))
	}
	return strings.Join(actions, " ")
}

// adviseOnMember returns the leader's advice for a member that is unreachable for a known reason.
func (l *Observation) adviseOnMember(lost *cluster.NodeStatus) string {
	action := adviseOnFailures([]string{lost.Failure}, nil)
	if !strings.Contains(lost.Failure, "another data directory") {
		return action
	}
	for _, m := range l.Members {
		if m.Reachable && m.Address == lost.Address && m.Name != lost.Name {
			return fmt.Sprintf("%s now runs at that address. If it replaces %s: `highlander cluster remove %s`",
				m.Name, lost.Name, humanize.ShellWord(lost.Name))
		}
	}
	return action + " " + l.adviseOnLoss(lost.Name, lost.Name)
}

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
