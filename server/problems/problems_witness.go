package problems

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/server/disk"
)

const recoverElsewhere = "A witness does not have the backlog, so run `highlander cluster recover` only on a full node."

// findTooFewFullNodes reports a cluster whose witnesses can no longer delete anything early.
func findTooFewFullNodes(l *Observation, report func(api.Problem)) {
	if _, areMajority := cluster.FullVoters(l.Members); cluster.HasWitness(l.Members) && !areMajority {
		report(api.Problem{
			Text:   "The cluster needs more full nodes than witnesses",
			Detail: "The disk of a witness limits new undelivered samples." + l.describeSoleCopy(),
			Action: "Add a node without node.witness.",
		})
	}
}

// describeSoleCopy returns a sentence, with a leading space, if a single running node has the whole backlog.
func (l *Observation) describeSoleCopy() string {
	full, _ := cluster.FullVoters(l.Members)
	full = slices.DeleteFunc(full, func(m cluster.NodeStatus) bool { return !m.Health().HasCaughtUp })
	if len(full) != 1 {
		return ""
	}
	return fmt.Sprintf(" Of the running nodes, only %s has the whole backlog, because a witness does not keep it.", full[0].Name)
}

// describeStandIns returns sentences, each with a leading space, about how long the witnesses last without a node.
// It returns "" unless that is a missing full node.
func (l *Observation) describeStandIns(missing string) string {
	if !cluster.HasWitness(l.Members) || !slices.Contains(cluster.MissingFullVoters(l.Members), missing) {
		return ""
	}
	sentences := l.describeSoleCopy()
	for _, m := range l.Members {
		if !m.IsWitness() || !m.Voter || m.Info.Room == nil {
			continue
		}
		room := max(0, m.Info.Room.Capacity-(m.Info.WALBytes-m.Info.Room.Retained))
		sentences += " The witness " + m.Name
		switch fullIn := l.Reports[m.Name].FullIn; {
		case m.Info.Full:
			sentences += " is full."
		case fullIn != nil:
			sentences += fmt.Sprintf(" will be full in %s.", humanize.Seconds(*fullIn))
		case l.OutageGrowth > 0:
			sentences += fmt.Sprintf(" has room for an outage of the storage of %s.", humanize.Seconds(float64(room)/l.OutageGrowth))
		default:
			sentences += fmt.Sprintf(" has room for %s of new undelivered samples.", humanize.Size(room))
		}
	}
	return sentences
}

// adviseOnLoss says what to do if a node, which the sentence calls subject, will not return. It never advises
// a removal that leaves two voters, because the failure of either would stop writes.
func (l *Observation) adviseOnLoss(name, subject string) string {
	rest := slices.DeleteFunc(slices.Clone(l.Members), func(m cluster.NodeStatus) bool { return m.Name == name })
	if CountMembers(rest).voters == 2 || cluster.IsIndispensable(l.Members, name) {
		role := "node"
		if l.isWitness(name) {
			role = "witness"
		}
		return fmt.Sprintf("If %s is permanently gone, replace it: "+
			"start a %s named %s with an empty data directory on another machine.", subject, role, name)
	}
	return fmt.Sprintf("If %s is permanently gone: `highlander cluster remove %s`", subject, humanize.ShellWord(name))
}

// reportWitnessDisk reports the problem disk_short of a witness. The usual cause is a missing full node.
func (l *Observation) reportWitnessDisk(report func(api.Problem)) {
	moreRoom := l.Self + " more room: free some space, enlarge its volume, or raise storage.max_bytes and reload."
	p := api.Problem{Subject: l.Self, Action: "Give " + moreRoom}
	who, missing := "the witness "+l.Self, humanize.List(cluster.MissingFullVoters(l.Members))
	switch {
	case l.Disk.Full != "":
		p.Effect, p.Detail = api.WritesRejected, humanize.Capitalize(l.Disk.Full)+"."
		p.Text = diskShortText(p.Effect, who)
		if missing != "" {
			p.Text += ", and it waits for " + missing
		}
	case l.LacksCopyRoom:
		p.Text = fmt.Sprintf("The witness %s has no room for copies of standby requests", l.Self)
		p.Detail = "Unless another node stores them, standbys get 503, and no missed scrapes are filled."
	case l.Disk.TimeToFull < disk.FullSoon.Seconds() && l.Now.Sub(l.Disk.FillsSince) >= disk.GrowthWindow:
		p.Effect, p.Detail = api.DataAtRisk, fmt.Sprintf("It will be full in %s.", humanize.Seconds(l.Disk.TimeToFull))
		p.Text = diskShortText(p.Effect, who)
	case l.Disk.NearlyFull:
		p.Text, p.Detail = diskShortText("", who), "It is more than three quarters full."
	case l.NoStandbyRoom != nil:
		p.Text, p.Detail = diskShortText("", who), humanize.Capitalize(l.NoStandbyRoom.Error())+"."
	default:
		return
	}
	if missing != "" {
		p.Detail += fmt.Sprintf(" It keeps what %s has not stored.", missing)
		p.Action = fmt.Sprintf("Start or replace %s, and fix any destination with a backlog. Or give %s", missing, moreRoom)
	}
	p.Action = l.restartFirst("storage.max_bytes", p.Action)
	report(p)
}

// describeAwaitedFullNode returns the problem no_majority of a cluster in which the running nodes lack the beginning
// of the backlog: they are witnesses, are still being rebuilt, or have been restored from a backup.
func (l *Observation) describeAwaitedFullNode() (_ api.Problem, isAwaiting bool) {
	full, _ := cluster.FullVoters(l.Members)
	var absent []string
	var isReplacing bool
	for _, m := range full {
		switch {
		case strings.Contains(m.Failure, "another data directory"), m.Name == l.Self && !m.Reachable:
			isReplacing = true
		case !m.Reachable:
			absent = append(absent, m.Name)
		}
	}
	p := api.Problem{Effect: api.WritesRejected, Subject: l.Self}
	if len(absent) > 0 {
		p.Action = fmt.Sprintf("Start %s with its old data directory, which may have the only copy of the backlog. ", humanize.List(absent))
	}
	if outdated := humanize.List(cluster.OutdatedFullVoters(l.Members)); outdated != "" {
		p.Text = fmt.Sprintf("%s rejects writes: the log of %s is too old, and the witness lacks the entries that follow it", l.Self, outdated)
		p.Detail = "That happens after a node is restored from a backup."
		p.Action += fmt.Sprintf("If no newer full node is left, stop the witness, run `highlander cluster recover` on %s, "+
			"and refill what is missing.", outdated)
		return p, true
	}
	isRunning := func(m cluster.NodeStatus) bool { return m.Reachable }
	if !cluster.HasWitness(l.Members) || !isReplacing || len(absent) == 0 || slices.ContainsFunc(full, isRunning) {
		return api.Problem{}, false
	}
	p.Text = fmt.Sprintf("%s rejects writes: %s is not responding, and the other full node has not been rebuilt yet", l.Self, humanize.List(absent))
	p.Action = strings.TrimSpace(p.Action)
	return p, true
}

// concerns reports whether a configuration key must have the same value on a node as on the leader.
func (l *Observation) concerns(key, node string) bool {
	isUnused := key == "web.permissions" && l.Reports[node].Logins == nil // no sender can reach that witness
	return config.ConcernsWitness(key) && !isUnused || !l.isWitness(node)
}

func (l *Observation) isWitness(node string) bool {
	return slices.ContainsFunc(l.Members, func(m cluster.NodeStatus) bool { return m.Name == node && m.IsWitness() })
}

// differsFromLeader reports whether a witness has another value than this node for a key that concerns it.
func (l *Observation) differsFromLeader(witness string) bool {
	theirs, own := maps.Clone(l.Reports[witness].Hashes), l.Config.Hashes()
	isIrrelevant := func(key, _ string) bool { return !l.concerns(key, witness) }
	maps.DeleteFunc(theirs, isIrrelevant)
	maps.DeleteFunc(own, isIrrelevant)
	return theirs != nil && !maps.Equal(theirs, own)
}
