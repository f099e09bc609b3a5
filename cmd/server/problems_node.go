package server

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/cmd/server/port"
	"github.com/highlander-io/highlander/config"
)

func findCertificateExpires(l *observation, report func(Problem)) {
	for _, c := range l.certificates {
		left, ends := c.Ends.Sub(l.now), "ends"
		if left > config.CertificateWarning {
			continue
		}
		if left <= 0 {
			ends = "ended"
		}
		p := Problem{
			Subject: c.Usage + " of " + l.self,
			Text:    fmt.Sprintf("The certificate for %s of %s %s on %s: %s", c.Purpose(), l.self, ends, c.Ends.UTC().Format(time.DateOnly), c.File),
			Action:  "Replace the file. It is read again within a minute.",
		}
		if c.Usage == "cluster" {
			p.Action = fmt.Sprintf("Make a new one where ca.key is: `highlander tls node %s --force`. Then replace the files on %s. They are read again within a minute.",
				shellWord(l.self), l.self)
		}
		if left <= 24*time.Hour {
			p.Effect = DataAtRisk // then clients that verify the certificate no longer connect
		}
		report(p)
	}
}

// fullSoon is how long before the log is full this becomes a problem: enough time to act, also at night.
const fullSoon = 4 * time.Hour

func findDiskShort(l *observation, report func(Problem)) {
	p := Problem{
		Subject: l.self,
		Action:  "Fix the destination with the largest backlog. Or give the log more room: free space on the disk or raise storage.max_bytes, and restart.",
	}
	switch {
	case l.disk.full != "":
		p.Text, p.Effect = fmt.Sprintf("The log of %s is full: writes are rejected", l.self), WritesRejected
		if l.config.Storage.WhenFull == config.DropOldest {
			p.Text, p.Effect = fmt.Sprintf("The log of %s is full: the oldest samples are dropped", l.self), DataLost
		}
		p.Detail = capitalize(l.disk.full) + "."
	case !l.disk.fillsSince.IsZero() && l.now.Sub(l.disk.fillsSince) >= growthWindow:
		p.Text, p.Effect = fmt.Sprintf("The log of %s will soon be full", l.self), DataAtRisk
		p.Detail = fmt.Sprintf("It is full in %s.", SecondsText(l.disk.timeToFull))
	case l.disk.nearlyFull || l.noStandbyRoom != nil:
		p.Text, p.Detail = fmt.Sprintf("The log of %s has little room", l.self), "More than three quarters of its room are used."
		if l.noStandbyRoom != nil {
			p.Detail = fmt.Sprintf("Requests of standbys are rejected: %s.", l.noStandbyRoom)
		}
	default:
		return
	}
	report(p)
}

// mergeDiskShort makes one problem of the problems disk_short of several nodes, because all nodes hold the same log.
func mergeDiskShort(found []Problem) []Problem {
	nodes := map[string][]string{} // names of nodes, by the effect of their problem
	for _, p := range found {
		if p.Kind == kindDiskShort {
			nodes[p.Effect] = append(nodes[p.Effect], p.Subject)
			slices.Sort(nodes[p.Effect])
		}
	}
	joined := []Problem{}
	for _, p := range found {
		if p.Kind == kindDiskShort {
			names := nodes[p.Effect]
			if p.Subject != names[0] {
				continue
			}
			p.Text = strings.Replace(p.Text, "of "+p.Subject, "of "+listText(names), 1)
		}
		joined = append(joined, p)
	}
	return joined
}

func findJoinUnconfigured(l *observation, report func(Problem)) {
	if l.foreign != nil {
		report(Problem{
			Effect: WritesRejected, Subject: l.self,
			Text: fmt.Sprintf("%s rejects writes: %s", l.self, l.foreign),
			Action: "Wait until this node has no backlog. Stop it, move its data directory away, set cluster.join to all nodes, and start it. " +
				"Or run on another node: `highlander cluster remove " + shellWord(l.self) + "`",
		})
	} else if n := len(l.members); n > 1 && len(l.config.Cluster.Join) == 0 {
		report(Problem{
			Subject: l.self,
			Text:    fmt.Sprintf("%s has no cluster.join: with a new disk it could not take its old place", l.self),
			Action:  fmt.Sprintf("Set cluster.join to the addresses of all %d nodes, and reload.", n),
		})
	}
}

func findReloadFailed(l *observation, report func(Problem)) {
	if l.webFile != nil {
		p := Problem{
			Subject: "web.config_file of " + l.self,
			Text:    fmt.Sprintf("%s cannot use %s: %s", l.self, l.config.Web.ConfigFile, strings.Join(strings.Fields(l.webFile.Error()), " ")),
			Detail:  "The last good passwords stay in force.",
			Action:  "Correct the file or its certificates. The node reads them again by itself. If the change needs a restart, restart the node.",
		}
		if errors.Is(l.webFile, port.ErrClosed) {
			p.Effect, p.Detail = WritesRejected, ""
		}
		report(p)
	}
	if l.reload != nil {
		report(Problem{
			Subject: l.self,
			Text:    fmt.Sprintf("%s cannot use its configuration file: %s", l.self, l.reload),
			Detail:  "The last good configuration stays in force.",
			Action:  fmt.Sprintf("Fix the file, see whether it is right with `highlander config check %s`, and reload.", shellWord(l.configFile)),
		})
	}
}

// Rejected requests are a problem if at least rejectedMin have come, for rejectedAfter or longer.
const (
	rejectedAfter = time.Minute
	rejectedMin   = 5
)

// rejectionActions say what to do about rejected write requests, by their status.
var rejectionActions = map[int]string{
	http.StatusUnauthorized:          "Give the sender a user and a password of web.config_file.",
	http.StatusForbidden:             "Correct the sender's tenant or group, or allow them in web.permissions.",
	http.StatusNotFound:              "End the sender's remote_write url with /api/v1/write.",
	http.StatusRequestEntityTooLarge: "Lower max_samples_per_send in the sender's queue_config.",
}

// findRequestsRejected finds senders that lose samples because of their own mistake. It is only a warning, because any client can cause it.
func findRequestsRejected(l *observation, report func(Problem)) {
	for _, r := range l.rejections {
		if r.Last.Sub(r.Since) < rejectedAfter || r.Requests < rejectedMin {
			continue
		}
		report(Problem{
			Subject: fmt.Sprintf("%d of %s", r.Status, l.self), Since: r.Since,
			Text: fmt.Sprintf("%s answers %d to writes from %s: %s", l.self, r.Status, r.Client, r.Reason),
			Detail: fmt.Sprintf("%s got this status, the last one %s ago. Prometheus does not send rejected samples again.",
				CountText(r.Requests, "request"), DurationText(max(l.now.Sub(r.Last), time.Second))),
			Action: cmp.Or(rejectionActions[r.Status], "Correct the sender or its series. The sender's log has the whole answer."),
		})
	}
}

// findNoMajority says why this node knows no leader, and what to do.
func findNoMajority(l *observation, report func(Problem)) {
	p := Problem{
		Effect: WritesRejected, Subject: l.self, Text: l.self + " rejects writes: no leader is known",
		Action: "See that all nodes run and reach each other: `highlander cluster status`",
	}
	for _, m := range l.members {
		if m.Refusal != "" { // the action is not `cluster recover`, which would make a second cluster
			p.Text = fmt.Sprintf("%s rejects writes: %s refuses it: %s", l.self, m.Name, m.Refusal)
			p.Action = fmt.Sprintf("If the cluster was recovered without %s: stop %s, move its data directory %s away, and start it again. It then joins the others.",
				l.self, l.self, l.config.Storage.Path)
			report(p)
			return
		}
	}
	c := countMembers(l.members)
	ended := slices.ContainsFunc(l.certificates, func(c config.Certificate) bool { return c.Usage == "cluster" && !l.now.Before(c.Ends) })
	switch {
	case ended: // the action is not `cluster recover`: the other nodes may have a leader
		p.Text = fmt.Sprintf("%s rejects writes: no node takes its certificate, which has ended", l.self)
		p.Action = "Replace the certificate for the cluster port."
	case c.voters > 0 && c.failuresTolerated() < 0:
		silent := listText(c.silentVoters)
		p.Text = fmt.Sprintf("%s rejects writes: %s, which is no majority; %s %s not answer",
			l.self, nodesLeftText(c.reachable, c.voters), silent, verbForm(len(c.silentVoters), "does", "do"))
		recovery := "`highlander cluster recover`, with the flags of this node"
		if l.configFile != "" {
			recovery = fmt.Sprintf("`highlander cluster recover --config.file %s --storage.path %s`",
				shellWord(l.configFile), shellWord(l.config.Storage.Path))
		}
		p.Action = fmt.Sprintf("Start %s, or fix the network between the nodes. If their disks are lost for good, stop %s and run there: %s", silent, l.self, recovery)
	case l.leaderless != nil:
		p.Text = fmt.Sprintf("%s rejects writes: %s", l.self, l.leaderless)
	}
	if c.voters == 0 && !ended { // this node does not belong to a cluster yet
		p.Action = "Start all nodes of cluster.join. `highlander doctor` says which of them answer. " +
			"After `highlander cluster recover`, start the others with empty data directories."
	}
	report(p)
}
