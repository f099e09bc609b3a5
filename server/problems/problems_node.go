package problems

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/server/admission"
	"github.com/highlander-io/highlander/server/disk"
	"github.com/highlander-io/highlander/server/listener"
)

// replaceCA lists the steps to replace the CA while all nodes stay connected. A node checks its peers against its
// ca_file at each handshake.
const replaceCA = "Do not just replace the file, which cuts the nodes off from each other. " +
	"Create a new CA: `highlander tls ca --dir new`. On every node, append new/ca.crt to the CA file. " +
	"Only then give each node a certificate from it: `highlander tls node NAME --dir new`. " +
	"Finally, remove the old CA from the file on every node, and move the new ca.crt and ca.key over the old ones."

// findCertificateUnusable reports TLS files that this node cannot use. That is critical for the cluster port, because
// the nodes may be unable to reconnect. Otherwise it only delays delivery while this node leads.
func findCertificateUnusable(l *Observation, report func(api.Problem)) {
	for _, f := range l.CertificateFaults {
		p := api.Problem{
			Subject: f.Usage + " of " + l.Self,
			Text:    fmt.Sprintf("%s cannot use its TLS files for %s: %s", l.Self, f.Purpose(), f.Err),
			Detail:  "While this node is the leader, the samples for that destination wait in the log.",
			Action:  "Install the correct files. The node picks them up automatically.",
		}
		if f.Usage == "cluster" {
			p.Effect, p.Detail = api.DataAtRisk, "Open connections still work, but new ones between the nodes may fail."
			p.Action += " " + bundleAdvice
		}
		report(p)
	}
}

const bundleAdvice = "While the CA is being replaced, the CA file of every node must contain both the old and the new CA."

// syncSlow is the typical sync duration at which a disk is reported as slow. A spinning disk needs a tenth of that.
const syncSlow = 500 * time.Millisecond

// stalledAfter is how long a single write must wait for its disk to be a problem.
const stalledAfter = 2 * time.Second

// leads reports whether this node is the leader.
func (l *Observation) leads() bool {
	return slices.ContainsFunc(l.Members, func(m cluster.NodeStatus) bool { return m.Leader && m.Name == l.Self })
}

// describeHangingDisk returns the problem of a write that does not return. It is critical if the cluster cannot commit
// without this node: it leads, or no other node may fail.
func (l *Observation) describeHangingDisk() api.Problem {
	p := api.Problem{
		Subject: l.Self, Since: l.Now.Add(-l.Stalled), Reason: "hangs", Text: fmt.Sprintf("The disk of %s hangs", l.Self),
		Detail: fmt.Sprintf("A write in %s has not returned for %s.", l.Config.Storage.Path, humanize.Duration(l.Stalled)),
		Action: "Check the disk's health, and whether a snapshot of its volume is being taken.",
	}
	if members := CountMembers(l.Members); l.leads() || members.FailuresTolerated() < 1 {
		p.Effect = api.WritesRejected
		p.Text += ": writes wait, or get 503"
	}
	return p
}

// findDiskSlow reports this node's disk if a write to the log is hanging now, or if syncs are usually slow.
func findDiskSlow(l *Observation, report func(api.Problem)) {
	if l.Stalled >= stalledAfter {
		report(l.describeHangingDisk())
		return
	}
	if l.SyncTime < syncSlow {
		return
	}
	p := api.Problem{
		Subject: l.Self, Text: fmt.Sprintf("The disk of %s is slow", l.Self),
		Detail: fmt.Sprintf("A sync of its log usually takes %s.", humanize.Duration(l.SyncTime)),
		Action: "Check the disk's health, and what else uses it.",
	}
	if l.leads() {
		p.Text += ", and every write waits for it"
		if len(l.Members) > 1 {
			p.Action += " Meanwhile, move the leadership to a node with a healthy disk: `highlander cluster transfer-leadership NAME`"
		}
	}
	report(p)
}

// findRestartNeeded reports configuration keys that were changed and reloaded, but take effect only after a restart.
func findRestartNeeded(l *Observation, report func(api.Problem)) {
	if len(l.AwaitingRestart) > 0 {
		report(api.Problem{
			Subject: l.Self,
			Text:    fmt.Sprintf("%s still runs with its old %s: a reload cannot change that", l.Self, humanize.List(l.AwaitingRestart)),
			Action:  fmt.Sprintf("Restart %s. In a cluster, restart one node at a time.", l.Self),
		})
	}
}

// findCertificateExpires reports this node's certificates that have expired, or will within config.CertificateWarning.
// The problem becomes critical on the last day.
func findCertificateExpires(l *Observation, report func(api.Problem)) {
	for _, c := range l.Certificates {
		left, ends := c.Ends.Sub(l.Now), "expires"
		if left > config.CertificateWarning {
			continue
		}
		if left <= 0 {
			ends = "expired"
		}
		p := api.Problem{
			Subject: c.Usage + " of " + l.Self,
			Text:    fmt.Sprintf("The certificate for %s of %s %s on %s: %s", c.Purpose(), l.Self, ends, c.Ends.UTC().Format(time.DateOnly), c.File),
			Action:  "Replace the file. It is reloaded within a minute.",
		}
		if c.Usage == "cluster" {
			p.Action = fmt.Sprintf("Renew it in the directory that has ca.key: `highlander tls node %s --force`. Then replace the files on %s. They are reloaded within a minute.",
				humanize.ShellWord(l.Self), l.Self)
		}
		if c.Usage == "cluster_ca" {
			p.Action = replaceCA
		}
		if left <= 24*time.Hour {
			p.Effect = api.DataAtRisk // then clients that verify the certificate no longer connect
		}
		report(p)
	}
}

// causeLog is the cause of disk_short on a full node whose log, not other files, takes up the room.
const causeLog = "log"

// findDiskShort reports the worst of three states of this node's log: it is full, it is forecast to reach a limit soon,
// or it is nearly full. A full log rejects writes or loses its oldest samples, depending on when_full.
func findDiskShort(l *Observation, report func(api.Problem)) {
	p := api.Problem{
		Subject: l.Self, Cause: causeLog,
		Action: l.restartFirst("storage.max_bytes", "Fix the destination with the largest backlog. "+
			"Or give the log more room: free some space, enlarge the volume, or raise storage.max_bytes and reload."),
	}
	forecasts, action := l.listForecasts()
	switch {
	case l.Disk.Full != "" && !l.limitsLog():
		report(l.describeIgnoredDisk())
		return
	case l.Config.Node.Witness:
		l.reportWitnessDisk(report)
		return
	case l.Disk.Full != "":
		p.Effect = api.WritesRejected
		if admission.MayDropOldest(l.Config, slices.Collect(maps.Values(l.Registered))) {
			p.Effect = api.DataLost
		}
		p.Detail = humanize.Capitalize(l.Disk.Full) + "."
	case len(forecasts) > 0:
		p.Effect = api.DataAtRisk
		p.Detail = strings.Join(forecasts, " ")
		p.Action = cmp.Or(action, p.Action)
	case l.Disk.NearlyFull || l.NoStandbyRoom != nil:
		p.Detail = "It is more than three quarters full."
		if l.NoStandbyRoom != nil {
			p.Detail = fmt.Sprintf("Requests of standbys are rejected: %s.", l.NoStandbyRoom)
		}
	default:
		return
	}
	p.Text = diskShortText(p.Effect, l.Self)
	isShrunkMinority := l.Disk.Shortage.HasShrunk && cluster.HasMajorityRoom(l.Members)
	if l.Disk.TakenByOthers || l.Disk.Shortage.IsUnusable || isShrunkMinority {
		p = l.blameOtherFiles(p)
	}
	report(p)
}

// blameOtherFiles rewrites a disk_short problem for a disk that is filled by other files, so that delivering the
// backlog would not help.
func (l *Observation) blameOtherFiles(p api.Problem) api.Problem {
	p.Cause = "" // other files affect only this node
	p.Text = fmt.Sprintf("The disk of %s is running out of space", l.Self)
	if l.Disk.Full != "" {
		p.Effect = api.WritesRejected // also with drop_oldest: there is too little to drop
		p.Text = fmt.Sprintf("The disk of %s is full: writes are rejected", l.Self)
	}
	p.Detail += fmt.Sprintf(" The cause is not a backlog: the log uses %s.", humanize.Size(l.Disk.WALBytes))
	p.Action = fmt.Sprintf("Remove other files from the volume of %s, enlarge it, or lower storage.min_free_bytes and restart.",
		l.Config.Storage.Path)
	p.Action = l.restartFirst("storage.min_free_bytes", p.Action)
	return p
}

// diskShortText returns the text of the problem disk_short with this effect on these nodes.
func diskShortText(effect string, nodes ...string) string {
	state := "is running out of space"
	switch effect {
	case api.WritesRejected:
		state = "is full: writes are rejected"
	case api.DataLost:
		state = "is full: the oldest samples are dropped"
	case api.DataAtRisk:
		state = "will soon be full"
	}
	return fmt.Sprintf("The log of %s %s", humanize.List(nodes), state)
}

// mergeDiskShort merges the disk_short problems of several nodes that have the same effect, because all nodes hold the
// same log.
func mergeDiskShort(found []api.Problem) []api.Problem {
	isAboutLog := func(p api.Problem) bool { return p.Kind == api.KindDiskShort && p.Cause == causeLog }
	nodes := map[string][]string{} // names of nodes, by the effect of their problem
	for _, p := range found {
		if isAboutLog(p) {
			nodes[p.Effect] = append(nodes[p.Effect], p.Subject)
			slices.Sort(nodes[p.Effect])
		}
	}
	joined := []api.Problem{}
	for _, p := range found {
		if isAboutLog(p) {
			names := nodes[p.Effect]
			if p.Subject != names[0] {
				continue
			}
			p.Text = diskShortText(p.Effect, names...)
		}
		joined = append(joined, p)
	}
	return joined
}

// findJoinUnconfigured reports a node that is missing cluster.join. With an empty disk, such a node starts a cluster of
// its own instead of rejoining. The problem is critical if that has already happened (Foreign), and a warning if it
// could happen.
func findJoinUnconfigured(l *Observation, report func(api.Problem)) {
	if l.Foreign != nil {
		report(api.Problem{
			Effect: api.WritesRejected, Subject: l.Self,
			Text: fmt.Sprintf("%s rejects writes: %s", l.Self, l.Foreign),
			Action: "Wait until this node has no backlog. Stop it, move its data directory away, set cluster.join to all nodes, and start it. " +
				"Or run on another node: `highlander cluster remove " + humanize.ShellWord(l.Self) + "`",
		})
	} else if n := len(l.Members); n > 1 && len(l.Config.Cluster.Join) == 0 {
		report(api.Problem{
			Subject: l.Self,
			Text:    fmt.Sprintf("%s has no cluster.join: it could not rejoin the cluster if its disk were replaced", l.Self),
			Action:  fmt.Sprintf("Set cluster.join to the addresses of all %d nodes, and reload.", n),
		})
	}
}

// findReloadFailed reports a web.config_file or a configuration file that this node cannot use. The last valid one
// stays in effect, so that is only a warning, unless the web port is closed as a result.
func findReloadFailed(l *Observation, report func(api.Problem)) {
	if l.WebFile != nil {
		p := api.Problem{
			Subject: "web.config_file of " + l.Self,
			Text:    fmt.Sprintf("%s cannot use %s: %s", l.Self, l.Config.Web.ConfigFile, strings.Join(strings.Fields(l.WebFile.Error()), " ")),
			Detail:  "The last valid passwords stay in effect.",
			Action:  "Correct the file or its certificates. The node rereads them automatically. If the change needs a restart, restart the node.",
		}
		if errors.Is(l.WebFile, listener.ErrClosed) {
			p.Effect, p.Detail = api.WritesRejected, ""
		}
		report(p)
	}
	if l.Reload != nil {
		report(api.Problem{
			Subject: l.Self,
			Text:    fmt.Sprintf("%s cannot use its configuration file: %s", l.Self, l.Reload),
			Detail:  "The last valid configuration stays in effect.",
			Action:  fmt.Sprintf("Fix the file, validate it with `highlander config check %s`, and reload.", humanize.ShellWord(l.ConfigFile)),
		})
	}
}

// Rejected requests are a problem once there have been at least rejectedMin of them, over at least rejectedAfter. A known
// source that loses samples is one immediately, because its hole may be too short for a gap.
const (
	rejectedAfter = time.Minute
	rejectedMin   = 5
)

// rejectionActions say what to do about rejected write requests, by their status.
var rejectionActions = map[int]string{
	http.StatusUnauthorized:          "Give the sender a user name and password from web.config_file.",
	http.StatusForbidden:             "Correct the sender's tenant or group, or allow them in web.permissions.",
	http.StatusRequestEntityTooLarge: "Lower max_samples_per_send in the sender's queue_config." + queueWarning,
}

// findRequestsRejected finds senders that are rejected because of their own mistake. It is only a warning, because any
// client can cause it.
func findRequestsRejected(l *Observation, report func(api.Problem)) {
	for _, r := range l.Rejections {
		hasLasted := r.Last.Sub(r.Since) >= rejectedAfter && r.Requests >= rejectedMin
		if !hasLasted && (!r.HasKnownSource || r.IsRetried) {
			continue
		}
		action := cmp.Or(rejectionActions[r.Status], "Correct the sender or its series. The sender's log has the full response.")
		switch r.Status {
		case http.StatusUnauthorized:
			action = l.restartFirst("web.config_file", action)
			if r.HasKnownSource && !r.IsRetried {
				action += " Then run `highlander verify` to find the missing samples."
			}
		case http.StatusNotFound:
			action = fmt.Sprintf("Make sure that the sender's remote_write url ends in %s/api/v1/write.", l.Config.Web.PathPrefix())
		}
		report(l.describeRejection(&r, action))
	}
}

// findNoMajority reports why this node knows no leader, and what to do. It always reports one problem, with the most
// specific cause that is known. It suggests `cluster recover` only if too many voters are unreachable for no known
// reason, because recovering beside a running cluster would create a second one.
func findNoMajority(l *Observation, report func(api.Problem)) {
	p := api.Problem{
		Effect: api.WritesRejected, Subject: l.Self, Text: l.Self + " rejects writes: no leader is known",
		Action: "Check that all nodes are running and can reach each other: `highlander cluster status`",
	}
	for _, m := range l.Members {
		if m.Refusal != "" { // the action is not `cluster recover`, which would make a second cluster
			p.Text = fmt.Sprintf("%s rejects writes: %s refuses it: %s", l.Self, m.Name, m.Refusal)
			p.Action = fmt.Sprintf("If the cluster was recovered without %s: stop %s, move its data directory %s away, and start it again. It then joins the others.",
				l.Self, l.Self, l.Config.Storage.Path)
			report(p)
			return
		}
	}
	if blocked, isBlocked := l.describeBlockedLog(l.Self); isBlocked {
		report(blocked)
		return
	}
	c := CountMembers(l.Members)
	ended := slices.ContainsFunc(l.Certificates, func(c config.Certificate) bool { return c.Usage == "cluster" && !l.Now.Before(c.Ends) })
	awaited, isAwaiting := l.describeAwaitedFullNode()
	switch {
	case ended: // the action is not `cluster recover`: the other nodes may have a leader
		p.Text = fmt.Sprintf("%s rejects writes: its certificate has expired, and no node accepts it", l.Self)
		p.Action = "Replace the certificate for the cluster port."
	case isAwaiting:
		p = awaited
	case slices.ContainsFunc(l.Members, hasKnownFailure): // these nodes may run, and may have a leader
		p.Text, p.Action = l.describeFailedMembers()
	case c.voters > 0 && c.FailuresTolerated() < 0:
		silent := humanize.List(c.silentVoters)
		p.Text = fmt.Sprintf("%s rejects writes: %s, which is not a majority; %s %s not responding",
			l.Self, humanize.NodesLeft(c.reachable, c.voters), silent, humanize.VerbForm(len(c.silentVoters), "is", "are"))
		recovery := "`highlander cluster recover`, with the flags of this node"
		if l.ConfigFile != "" {
			recovery = fmt.Sprintf("`highlander cluster recover --config.file %s --storage.path %s`",
				humanize.ShellWord(l.ConfigFile), humanize.ShellWord(l.Config.Storage.Path))
		}
		p.Action = fmt.Sprintf("Start %s, or fix the network between the nodes. If their disks are permanently lost, stop %s and run there: %s", silent, l.Self, recovery)
		if l.Config.Node.Witness {
			p.Action = fmt.Sprintf("Start %s, or fix the network between the nodes. %s", silent, recoverElsewhere)
		}
	case l.Leaderless != nil:
		p.Text = fmt.Sprintf("%s rejects writes: %s", l.Self, l.Leaderless)
	}
	if c.voters == 0 && !ended { // this node does not belong to a cluster yet
		p.Action = "Start all nodes of cluster.join. `highlander doctor` shows which of them respond. " +
			"After `highlander cluster recover`, start the others with empty data directories."
		if failures, absent := splitContacts(l.Contacts); len(failures) > 0 {
			p.Text = fmt.Sprintf("%s rejects writes: it cannot connect to all nodes of cluster.join: %s", l.Self, strings.Join(failures, "; "))
			p.Action = adviseOnFailures(failures, absent)
		} else if len(absent) > 0 {
			p.Action = fmt.Sprintf("Start highlander at %s, or fix the network between the nodes.", humanize.List(absent))
		} else if len(l.Contacts) > 0 {
			p.Action = "All nodes of cluster.join respond. If this persists, fix the cause shown here. Their logs have details."
		}
	}
	report(p)
}

// listForecasts returns a sentence for each size limit that a growing backlog will reach within disk.FullSoon: that of
// this node's log, and the max_backlog_bytes of each destination that reaches it even earlier. action is the advice for
// such a destination. It is empty if the log itself will be full, so that the caller's general advice applies. Nothing
// is returned until the forecast has held for disk.GrowthWindow, so that a short burst is not reported.
func (l *Observation) listForecasts() (sentences []string, action string) {
	if l.Disk.FillsSince.IsZero() || l.Now.Sub(l.Disk.FillsSince) < disk.GrowthWindow {
		return nil, ""
	}
	for _, name := range slices.Sorted(maps.Keys(l.Disk.TimeToLimit)) {
		seconds := l.Disk.TimeToLimit[name]
		isReached := seconds == 0 // a limit that is already reached has its own problem
		if !isReached && seconds < min(disk.FullSoon.Seconds(), l.Disk.TimeToFull) {
			sentences = append(sentences, fmt.Sprintf("The backlog of %s will reach its max_backlog_bytes in %s.", name, humanize.Seconds(seconds)))
			action = fmt.Sprintf("Fix the destination %s, or raise its max_backlog_bytes and reload.", name)
		}
	}
	if l.Disk.TimeToFull < disk.FullSoon.Seconds() {
		return slices.Insert(sentences, 0, fmt.Sprintf("It will be full in %s.", humanize.Seconds(l.Disk.TimeToFull))), ""
	}
	return sentences, action
}

// describeRejection returns the problem for a run of rejected writes. It claims a loss only if the sender does not
// retry, and more than one request was rejected.
func (l *Observation) describeRejection(r *listener.Rejection, action string) api.Problem {
	subject := fmt.Sprintf("%d of %s", r.Status, l.Self)
	consequence, reason := "Prometheus does not send rejected samples again.", ""
	if r.IsRetried {
		subject += ", retried"
		consequence = "This sender keeps its samples, and retries them."
	} else if r.Requests == 1 { // a sender whose login is still wrong soon causes a second rejection
		consequence = "Its samples may be missing, unless they were sent again or a standby had them."
		reason = api.ReasonSingleRequest
	}
	return api.Problem{
		Subject: subject, Since: r.Since, Action: action, Retried: r.IsRetried, Reason: reason,
		Text: fmt.Sprintf("%s responds with %d to writes from %s: %s", l.Self, r.Status, rejectedSender(r), r.Reason),
		Detail: fmt.Sprintf("%s got this status, the last one %s ago. %s",
			humanize.Count(r.Requests, "request"), humanize.Duration(max(l.Now.Sub(r.Last), time.Second)), consequence),
	}
}

func rejectedSender(r *listener.Rejection) string {
	var names []string
	if r.User != "" {
		names = append(names, fmt.Sprintf("user %q", r.User))
	}
	if r.Group != "" {
		names = append(names, fmt.Sprintf("group %q", r.Group))
	}
	if len(names) == 0 {
		return r.Client
	}
	return fmt.Sprintf("%s (%s)", r.Client, strings.Join(names, ", "))
}

// findStoragePathOverridden reports a node that does not use the data directory that its configuration file names.
func findStoragePathOverridden(l *Observation, report func(api.Problem)) {
	if l.OverriddenPath == "" {
		return
	}
	used := l.Config.Storage.Path
	report(api.Problem{
		Subject: l.Self,
		Text:    fmt.Sprintf("%s keeps its data in %s, but its configuration file names %s", l.Self, used, l.OverriddenPath),
		Detail:  "--storage.path or HIGHLANDER_STORAGE_PATH overrides the file. The systemd unit sets that flag.",
		Action: fmt.Sprintf("Remove storage.path from %s, and reload. To use another disk, stop the node, "+
			"copy its data to that disk, and mount the disk at %s.", l.ConfigFile, used),
	})
}

// findRepairLostSamples reports undelivered entries that the last repair of this node's log could not read. The problem
// lasts for a day, or until the operator acknowledges the loss or its gap is closed.
func findRepairLostSamples(l *Observation, report func(api.Problem)) {
	if !l.Loss.IsShown(l.Now) || l.isRepairGapResolved() {
		return
	}
	entries := humanize.Number(l.Loss.Entries) + humanize.VerbForm(int(l.Loss.Entries), " entry", " entries")
	report(api.Problem{
		Effect: api.DataLost, Subject: l.Self, Since: l.Loss.Repaired,
		Text:   fmt.Sprintf("The repair of %s could not save all of its backlog: samples are missing %s", l.Self, l.Loss.Period()),
		Detail: fmt.Sprintf("It could not read %s that had not been delivered yet. Nearly every entry holds samples.", entries),
		Action: fmt.Sprintf("The Prometheus servers may still have that period in their own databases. This problem clears "+
			"a day after the repair, or when you run on %s: `highlander wal acknowledge --storage.path %s`",
			l.Self, humanize.ShellWord(l.Config.Storage.Path)),
	})
}
