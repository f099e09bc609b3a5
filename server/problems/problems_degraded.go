package problems

import (
	"fmt"
	"slices"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/server/admission"
)

// DescribeLag converts a node's lag for the status. It returns nil for nil.
func DescribeLag(lag *cluster.Lag) *api.MemberLag {
	if lag == nil {
		return nil
	}
	described := &api.MemberLag{Bytes: lag.Bytes, Trend: api.CatchingUp, SecondsLeft: lag.Left.Seconds()}
	switch {
	case !lag.IsMeasured:
		described.Trend = api.TrendUnknown
	case !lag.IsReceiving:
		described.Trend = api.Stalled
	case lag.Left == 0:
		described.Trend = api.FallingBehind
	}
	return described
}

// findNodeBehind reports the nodes that respond, but cannot stand in for another one because they lack part of the log.
func findNodeBehind(l *Observation, report func(api.Problem)) {
	count := CountMembers(l.Members)
	for _, m := range l.Members {
		if m.WhyNoVote != "" {
			report(api.Problem{
				Subject: m.Name, Text: m.Name + " gets no vote, because it has too little disk space",
				Detail: m.WhyNoVote + ".", Action: fmt.Sprintf("Give %s as much room as the other nodes have.", m.Name),
			})
			continue
		}
		lag := DescribeLag(m.Lag)
		if lag == nil || lag.Trend == api.TrendUnknown {
			continue
		}
		state := "is behind the leader"
		if !m.Voter {
			state = "is joining"
		}
		p := api.Problem{
			Subject: m.Name, Text: fmt.Sprintf("%s %s, and is not catching up", m.Name, state),
			Detail: fmt.Sprintf("It is %s. %s", lag, count.describeSpare()) + l.describeStandIns(m.Name),
			Action: fmt.Sprintf("Check the disk of %s, and the speed, packet loss and MTU of its link to %s.", m.Name, l.Self),
		}
		if !m.Health().HasRoom {
			p.Action = fmt.Sprintf("Remove other files from the volume of %s, or enlarge it.", m.Name)
		}
		if lag.Trend == api.CatchingUp {
			p.Text = fmt.Sprintf("%s %s, and is catching up", m.Name, state)
			p.Action = "Wait. Before you stop another node, run `highlander cluster ok-to-stop` on it."
		}
		report(p)
	}
}

const kindCannotDeliver = "node_cannot_deliver"

// findCannotDeliver reports followers that could not deliver as the leader. A follower reports its own unreadable files.
// The leader reports the followers that have failed a test write. Its own failures show as those of the destination.
func findCannotDeliver(l *Observation, report func(api.Problem)) {
	describe := func(node, destination, cause, detail, action string) api.Problem {
		return api.Problem{
			Subject: destination + " on " + node, Cause: cause, Action: action, Detail: humanize.Capitalize(detail) + ".",
			Text: fmt.Sprintf("%s could not deliver to %s if it became the leader", node, destination),
		}
	}
	if !l.leads() && len(l.Members) > 1 {
		for destination, err := range l.UnreadableFiles {
			report(describe(l.Self, destination, causeOf("file", l.commonPart(err, destination)), "it cannot read a file: "+err,
				fmt.Sprintf("Copy the file to %s, and make it readable for the node's user.", l.Self)))
		}
	}
	for _, f := range l.AccessFaults {
		p := describe(f.Node, f.Destination, causeOf("test_write", l.commonPart(f.Error, f.Destination)),
			fmt.Sprintf("a test write succeeds from %s, but fails from %s: %s", l.Self, f.Node, f.Error),
			fmt.Sprintf("Compare the credential files, firewall rules and DNS settings of %s with those of %s.", f.Node, l.Self))
		isSame := func(own api.Problem) bool { return own.Kind == kindCannotDeliver && own.Subject == p.Subject }
		if !slices.ContainsFunc(ReadReports(l.Members)[f.Node].Problems, isSame) {
			report(p)
		}
	}
}

// limitsLog reports whether this node's disk space can cause rejections or drops.
func (l *Observation) limitsLog() bool {
	isSelf := func(m cluster.NodeStatus) bool { return m.Name == l.Self && m.Reachable }
	return len(l.Members) == 0 || slices.ContainsFunc(admission.Limiting(l.Members), isSelf)
}

// describeIgnoredDisk returns the problem disk_short of a full node that the cluster continues without.
func (l *Observation) describeIgnoredDisk() api.Problem {
	count := CountMembers(l.Members)
	return api.Problem{
		Subject: l.Self, Text: fmt.Sprintf("The disk of %s is full: the other nodes continue without it", l.Self),
		Detail: fmt.Sprintf("%s. The log uses %s. %s", humanize.Capitalize(l.Disk.Full), humanize.Size(l.Disk.WALBytes), count.describeSpare()),
		Action: fmt.Sprintf("Remove other files from the volume of %s, or enlarge it.", l.Config.Storage.Path),
	}
}
