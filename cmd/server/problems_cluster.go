package server

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/fsm"
)

// memberCount counts the members of the cluster.
type memberCount struct {
	answers           map[string]bool // by name of the node; while a node is replaced, two members have the same name
	voters, reachable int             // voters, and those of them that answer
	silentVoters      []string
}

func countMembers(members []cluster.NodeStatus) memberCount {
	c := memberCount{answers: map[string]bool{}}
	for _, m := range members {
		c.answers[m.Name] = c.answers[m.Name] || m.Reachable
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

// failuresTolerated returns how many voters may still fail. If it is below zero, there is no majority.
func (c *memberCount) failuresTolerated() int { return c.reachable - (c.voters/2 + 1) }

func findClusterSplit(l *observation, report func(Problem)) {
	if len(l.split) > 0 {
		report(Problem{
			Effect: DataAtRisk, Detail: "Each cluster may let another source through. Then the storage gets samples twice, or refuses them.",
			Text: fmt.Sprintf("There is more than one cluster: %s %s not in the same cluster as %s", listText(l.split), verbForm(len(l.split), "is", "are"), l.self),
			Action: "Send all writes to the cluster that is to stay. Wait until `highlander status` on the other nodes shows no backlog. " +
				"Then stop the nodes of the other cluster, and start them with cluster.join on empty data directories.",
		})
	}
}

func findNodeDown(l *observation, report func(Problem)) {
	c := countMembers(l.members)
	answers, spare := c.answers, "One more may fail."
	if n := c.failuresTolerated(); n < 1 {
		spare = "Writes stop if one more fails."
	} else if n > 1 {
		spare = fmt.Sprintf("%d more may fail.", n)
	}
	down := slices.DeleteFunc(slices.Sorted(maps.Keys(answers)), func(name string) bool { return answers[name] })
	for _, name := range down {
		if slices.Contains(l.split, name) {
			continue
		}
		report(Problem{
			Subject: name, Detail: spare,
			Text:   fmt.Sprintf("%s is down, %s", name, nodesLeftText(len(answers)-len(down), len(answers))),
			Action: fmt.Sprintf("Start %s. If it runs, `highlander status` on it says more. If its disk is lost, start it with an empty one. If it is gone for good: `highlander cluster remove %s`", name, shellWord(name)),
		})
	}
	if listed, members := len(l.config.Cluster.Join), len(answers); members > 0 && listed > members && len(l.split) == 0 {
		report(Problem{
			Subject: "the rest of the cluster", Detail: spare,
			Text: fmt.Sprintf("cluster.join names %d nodes, but %s to the cluster: %s",
				listed, verbForm(members, "only 1 belongs", fmt.Sprintf("only %d belong", members)), listText(slices.Sorted(maps.Keys(answers)))),
			Action: "Start the others on empty disks: they join by themselves. If they are gone for good, take them out of cluster.join on every node, and reload.",
		})
	}
}

// findConfigurationDiffers reports one problem for all nodes, because nobody knows which file is right.
func findConfigurationDiffers(l *observation, report func(Problem)) {
	hashes, nodes := map[string]string{}, map[string]int{} // hashes by node, and number of nodes by hash
	for _, m := range l.members {
		if m.Reachable && m.Info.ConfigHash != "" {
			hashes[m.Name] = m.Info.ConfigHash
			nodes[m.Info.ConfigHash]++
		}
	}
	if len(nodes) < 2 {
		return
	}
	names := slices.Sorted(maps.Keys(hashes))
	text := fmt.Sprintf("%s have different configurations", listText(names))
	if odd := slices.IndexFunc(names, func(name string) bool { return nodes[hashes[name]] == 1 }); odd >= 0 && len(nodes) == 2 {
		others := slices.Concat(names[:odd], names[odd+1:])
		text = fmt.Sprintf("%s has another configuration than %s", names[odd], listText(others))
	}
	if keys := l.differingKeys(); len(keys) > 0 {
		text += ": " + strings.Join(keys, ", ")
	}
	report(Problem{
		Text: text, Detail: "The configuration of the leader decides.",
		Action: "Give every node the same file, and reload. If the problem stays, restart one node after another: some keys need that. " +
			"`highlander config show` shows the configuration of a node.",
	})
}

// differingKeys lists the keys that are not the same on all nodes.
func (l *observation) differingKeys() (keys []string) {
	for _, one := range l.reports {
		for key, hash := range one.Hashes {
			for _, other := range l.reports {
				if other.Hashes[key] != hash {
					keys = append(keys, key)
				}
			}
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

const (
	// clockErrorMax is how much a node's clock may differ from the leader's. It is large, because the time in a node's report may be some
	// seconds old.
	clockErrorMax = 10 * time.Second
	// sourceClockErrorMax is how far the samples of a source may be ahead of the leader's clock.
	sourceClockErrorMax = 30 * time.Second
)

const clockAdvice = "Let a time service such as chrony set the clock; `timedatectl` says whether it does."

func findClockDiffers(l *observation, report func(Problem)) {
	for name, r := range l.reports {
		ahead, is := r.Time.Sub(l.now), "ahead of"
		if ahead < 0 {
			is = "behind"
		}
		if name != l.self && !r.Time.IsZero() && ahead.Abs() > clockErrorMax {
			text := fmt.Sprintf("The clock of %s is %s the one of %s by %s", name, is, l.self, DurationText(ahead.Abs()))
			report(Problem{Subject: name, Text: text, Action: clockAdvice})
		}
	}
	for _, g := range l.groups {
		isStored := slices.ContainsFunc(g.Sources, func(s SourceStatus) bool { return !s.isSilent(l.now) && (s.Name == g.Current || !s.isAhead()) })
		for _, source := range g.Sources {
			if !source.isAhead() || source.isSilent(l.now) {
				continue
			}
			p := Problem{
				Subject: subjectOf(g.id(), source.Name), Action: clockAdvice,
				Text:   fmt.Sprintf("The clock of source %s of %s is ahead by %s", source.Name, groupText(g.id()), SecondsText(source.ClockAheadSeconds)),
				Detail: "A standby that is more than a minute ahead does not take over.",
			}
			if !isStored && g.Current != "" {
				p.Effect, p.Text = DataAtRisk, p.Text+", and the current source is silent"
			}
			report(p)
		}
	}
}

// isAhead says whether the clock of a source is so far ahead that this is a problem.
func (s *SourceStatus) isAhead() bool { return s.ClockAheadSeconds > sourceClockErrorMax.Seconds() }

// findCountersDiffer checks the two equations that the replicated state fulfils after every entry.
func findCountersDiffer(l *observation, report func(Problem)) {
	add := func(subject, text string) {
		report(Problem{
			Subject: subject, Text: text,
			Action: "This is a defect of highlander. Keep the output of `highlander status --output json` of every node, and report it.",
		})
	}
	for _, g := range l.groups {
		if counters := fsm.SampleCounters(g.Samples); !counters.Balanced() {
			add(subjectOf(g.id(), ""), fmt.Sprintf("The counters of %s do not add up: %+v", groupText(g.id()), g.Samples))
		}
	}
	for _, d := range l.registered {
		if !d.Balanced() {
			add(d.Name, fmt.Sprintf("The counters of destination %s do not add up: %+v", d.Name, d))
		}
	}
}

// findShareUsedUp finds the tenants and groups whose writes are rejected because of storage.max_share.
func findShareUsedUp(l *observation, report func(Problem)) {
	add := func(who string, part float64) {
		report(Problem{
			Subject: who, Effect: WritesRejected,
			Text:   fmt.Sprintf("Writes of %s are rejected, so that the others can go on", who),
			Detail: fmt.Sprintf("The log is nearly full, and %s holds %.0f %% of it. storage.max_share is %s.", who, 100*part, l.config.Storage.MaxShare),
			Action: "Fix the destination that has a backlog, or give the log more room.",
		})
	}
	for id, part := range l.shares.groups {
		add(groupText(id), part)
	}
	for tenant, part := range l.shares.tenants {
		add("tenant "+tenant, part)
	}
}
