package problems

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/server/admission"
)

// MemberCount counts the members of the cluster.
type MemberCount struct {
	Answers           map[string]bool // by name of the node; while a node is replaced, two members have the same name
	voters, reachable int             // voters, and those of them that answer
	silentVoters      []string
	spare             int // see admission.SpareVoters
}

// CountMembers counts the voters, and the members that respond.
func CountMembers(members []cluster.NodeStatus) MemberCount {
	c := MemberCount{Answers: map[string]bool{}, spare: admission.SpareVoters(members)}
	for _, m := range members {
		c.Answers[m.Name] = c.Answers[m.Name] || m.Reachable
		switch {
		case !m.Voter:
		case m.Reachable:
			c.voters, c.reachable = c.voters+1, c.reachable+1
		default:
			c.voters, c.silentVoters = c.voters+1, append(c.silentVoters, m.Name)
		}
	}
	return c
}

// missing returns the sorted names of the nodes that do not respond.
func (c *MemberCount) missing() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.Answers)), func(name string) bool { return c.Answers[name] })
}

// FailuresTolerated returns how many voters may still fail. Voters that are behind or have an unusable disk cannot
// replace a failed one. The result is below zero only if no majority responds.
func (c *MemberCount) FailuresTolerated() int {
	return min(c.reachable-(c.voters/2+1), max(c.spare, 0))
}

// describeSpare puts FailuresTolerated into a sentence.
func (c *MemberCount) describeSpare() string {
	switch n := c.FailuresTolerated(); {
	case n < 1:
		return "Writes stop if another node fails."
	case n > 1:
		return fmt.Sprintf("The cluster tolerates %d more failures.", n)
	}
	return "The cluster tolerates one more failure."
}

// findClusterSplit reports nodes that follow the leader of another cluster. Each cluster chooses its own current
// sources, so the storage may get both servers of a pair.
func findClusterSplit(l *Observation, report func(api.Problem)) {
	if len(l.Split) > 0 {
		report(api.Problem{
			Effect: api.DataAtRisk, Detail: "Each cluster may forward a different source, so the storage gets samples twice or refuses them.",
			Text: fmt.Sprintf("There is more than one cluster: %s %s not in the same cluster as %s", humanize.List(l.Split), humanize.VerbForm(len(l.Split), "is", "are"), l.Self),
			Action: "Send all writes to the cluster that you want to keep. Wait until `highlander status` on the other nodes shows no backlog. " +
				"Then stop the nodes of the other cluster, and start them with cluster.join on empty data directories.",
		})
	}
}

// findNodeDown reports each node that does not respond, with the cause if it is known. It skips the nodes that
// cluster_split already reports. It also reports if cluster.join lists more nodes than the cluster has, because the
// cluster then tolerates fewer failures than the operator expects.
func findNodeDown(l *Observation, report func(api.Problem)) {
	c := CountMembers(l.Members)
	answers, spare := c.Answers, c.describeSpare()
	down := c.missing()
	for _, name := range down {
		spare := spare + l.describeStandIns(name)
		if slices.Contains(l.Split, name) {
			continue
		}
		if p, isBlocked := l.describeBlockedLog(name); isBlocked {
			report(p)
			continue
		}
		if i := slices.IndexFunc(l.Members, func(m cluster.NodeStatus) bool { return m.Name == name && hasKnownFailure(m) }); i >= 0 {
			failure := l.Members[i].Failure
			report(api.Problem{
				Subject: name, Detail: spare, Action: l.adviseOnMember(&l.Members[i]),
				Text: fmt.Sprintf("%s cannot connect to %s, %s: %s", l.Self, name, humanize.NodesLeft(len(answers)-len(down), len(answers)), failure),
			})
			continue
		}
		report(api.Problem{
			Subject: name, Detail: spare,
			Text:   fmt.Sprintf("%s is down, %s", name, humanize.NodesLeft(len(answers)-len(down), len(answers))),
			Action: fmt.Sprintf("Start %s. If it is running, check `highlander status` on it. If its disk is lost, start it with an empty one. %s", name, l.adviseOnLoss(name, "it")),
		})
	}
	if listed, members := len(l.Config.Cluster.Join), len(answers); members > 0 && listed > members && len(l.Split) == 0 {
		ifGone := "remove them from cluster.join on every node, and reload."
		if members == 2 {
			ifGone = "replace them on other machines: two nodes are no safer than one."
		}
		p := api.Problem{
			Subject: "the rest of the cluster", Detail: spare,
			Text: fmt.Sprintf("cluster.join names %d nodes, but %s to the cluster: %s",
				listed, humanize.VerbForm(members, "only 1 belongs", fmt.Sprintf("only %d belong", members)), humanize.List(slices.Sorted(maps.Keys(answers)))),
			Action: "Start the others on empty disks: they join automatically. If they are permanently gone, " + ifGone,
		}
		if failures, absent := splitContacts(l.Contacts); len(failures) > 0 {
			p.Text += "; " + strings.Join(failures, "; ")
			p.Action = adviseOnFailures(failures, absent)
		}
		report(p)
	}
}

// findNodeOutdated reports that this node rejects writes, because other nodes keep the cluster below fsm.BaseLevel.
// Each node reports that for itself, since the leader may be one of the others.
func findNodeOutdated(l *Observation, report func(api.Problem)) {
	if l.Outdated == nil {
		return
	}
	report(api.Problem{
		Subject: l.Self, Effect: api.WritesRejected,
		Text:   fmt.Sprintf("%s rejects writes while %v", l.Self, l.Outdated),
		Detail: "The backlog is kept.",
		Action: "Continue the upgrade. Once a majority is upgraded and no older node runs, writes and delivery resume.",
	})
}

// findConfigurationDiffers reports reachable nodes that run with different configurations. It reports one problem for
// all nodes, because nobody knows which file is right. Different logins are a second problem.
func findConfigurationDiffers(l *Observation, report func(api.Problem)) {
	findLoginsDiffer(l, report)
	hashes := map[string]string{} // by node
	for _, m := range l.Members {
		if m.Reachable && m.Info.ConfigHash != "" {
			hashes[m.Name] = m.Info.ConfigHash
		} else if m.IsWitness() && l.differsFromLeader(m.Name) {
			hashes[m.Name] = m.UUID
		}
	}
	sentence := describeDifference(hashes, "a different configuration", "different configurations")
	if sentence == "" {
		return
	}
	if keys := l.differingKeys(); len(keys) > 0 {
		sentence += ": " + strings.Join(keys, ", ")
	}
	report(api.Problem{
		Text: sentence, Detail: "The leader's configuration applies.",
		Action: "Give every node the same configuration, and reload. If the problem persists, restart the nodes one at a time: some keys need a restart. " +
			"`highlander config show` shows the configuration of a node.",
	})
}

// findLoginsDiffer reports nodes whose web configuration files admit different clients. Witnesses count too, because
// they forward writes. A key that a node does not report is not compared with that node.
func findLoginsDiffer(l *Observation, report func(api.Problem)) {
	var keys []string
	for _, one := range l.Reports {
		for key, hash := range one.Logins {
			for _, other := range l.Reports {
				if theirs, isReported := other.Logins[key]; isReported && theirs != hash && !slices.Contains(keys, key) {
					keys = append(keys, key)
				}
			}
		}
	}
	if len(keys) == 0 {
		return
	}
	slices.Sort(keys)
	hashes := map[string]string{} // by node
	for name, one := range l.Reports {
		for _, key := range keys {
			if hash, isReported := one.Logins[key]; isReported {
				hashes[name] += hash
			}
		}
	}
	report(api.Problem{
		Subject: "web.config_file",
		Text:    describeDifference(hashes, "different logins", "different logins") + ": " + strings.Join(keys, ", "),
		Detail:  "Each node checks logins by its own file, and Prometheus drops the samples that a node rejects.",
		Action:  "Give every node the same users and client certificate settings in its web.config_file.",
	})
}

// describeDifference says which nodes differ, given a hash for each node. It returns "" if none does. With two variants,
// the nodes of the rarer one have whatOne, such as "a different configuration". With more, all nodes have whatAll.
func describeDifference(hashes map[string]string, whatOne, whatAll string) string {
	names, byHash := slices.Sorted(maps.Keys(hashes)), map[string][]string{}
	for _, name := range names {
		byHash[hashes[name]] = append(byHash[hashes[name]], name)
	}
	variants := slices.SortedFunc(maps.Values(byHash), func(a, b []string) int {
		return cmp.Or(len(a)-len(b), slices.Compare(a, b))
	})
	switch len(variants) {
	case 0, 1:
		return ""
	case 2:
		odd, others := variants[0], variants[1]
		return fmt.Sprintf("%s %s %s from %s", humanize.List(odd), humanize.VerbForm(len(odd), "has", "have"), whatOne, humanize.List(others))
	}
	return fmt.Sprintf("%s have %s", humanize.List(names), whatAll)
}

// differingKeys returns the sorted configuration keys whose values are not the same on all nodes. Each node reports a
// hash of the value of each key.
func (l *Observation) differingKeys() (keys []string) {
	for name, one := range l.Reports {
		for key, hash := range one.Hashes {
			for otherName, other := range l.Reports {
				if other.Hashes[key] != hash && l.concerns(key, name) && l.concerns(key, otherName) {
					keys = append(keys, key)
				}
			}
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// findCountersDiffer checks that the counters of each group and destination add up, as they must after every log entry.
func findCountersDiffer(l *Observation, report func(api.Problem)) {
	add := func(subject, sentence string) {
		report(api.Problem{
			Subject: subject, Text: sentence,
			Action: "This is a bug in highlander. Save the output of `highlander status --output json` of every node, and report it.",
		})
	}
	for _, g := range l.Groups {
		if !g.Samples.Balanced() {
			add(SubjectOf(g.ID(), ""), fmt.Sprintf("The counters of %s do not add up: received %d, accepted %d, deduplicated %d, "+
				"duplicate %d, rejected %d", GroupText(g.ID()),
				g.Samples.Received, g.Samples.Accepted, g.Samples.Deduplicated, g.Samples.Duplicate, sumOf(g.Samples.Rejected)))
		}
	}
	for _, d := range l.Registered {
		if !d.Balanced() {
			add(d.Name, fmt.Sprintf("The counters of destination %s do not add up: accepted %d, delivered %d, backlog %d, "+
				"dead letters %d, dropped %d", d.Name, d.Accepted, d.Delivered, d.Backlog.Samples, d.DeadLetter, sumOf(d.Dropped)))
		}
	}
}

func sumOf(byReason map[string]uint64) (sum uint64) {
	for _, n := range byReason {
		sum += n
	}
	return sum
}

// findShareUsedUp finds the tenants and groups whose writes are rejected because of storage.max_share.
func findShareUsedUp(l *Observation, report func(api.Problem)) {
	add := func(who string, part float64) {
		report(api.Problem{
			Subject: who, Effect: api.WritesRejected,
			Text: fmt.Sprintf("Writes of %s are rejected, so that the others can continue", who),
			Detail: fmt.Sprintf("The log is nearly full, and %s holds %.0f %% of it. storage.max_share is %s.",
				who, 100*part, l.Config.Storage.MaxShare),
			Action: "Fix the destination that has a backlog, or give the log more room.",
		})
	}
	for id, part := range l.Shares.Groups {
		add(GroupText(id), part)
	}
	for tenant, part := range l.Shares.Tenants {
		add("tenant "+humanize.Name(tenant), part)
	}
}

// ElectionsWindow is the time over which elections are counted.
const ElectionsWindow = 15 * time.Minute

// frequentElections is the number of elections that counts as a problem. A cluster start and a failed machine together
// cause fewer, even with a split vote each.
const frequentElections = 6

// findElectionsFrequent reports a cluster with at least frequentElections unplanned elections within ElectionsWindow.
func findElectionsFrequent(l *Observation, report func(api.Problem)) {
	if l.Elections < frequentElections {
		return
	}
	action := fmt.Sprintf("Check the nodes for CPU shortage and network problems. On busy machines, raise "+
		"cluster.election_timeout (now %s) to four times their longest pause, and restart one node at a time.", l.Config.Cluster.ElectionTimeout)
	report(api.Problem{
		Subject: "cluster", Action: l.restartFirst("cluster.election_timeout", action),
		Text:   "Leader elections are frequent, and each one delays writes",
		Detail: fmt.Sprintf("%d elections in the last %s", l.Elections, humanize.Seconds(ElectionsWindow.Seconds())),
	})
}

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
