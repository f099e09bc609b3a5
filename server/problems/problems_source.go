package problems

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
)

// findGroupWithoutStandby finds groups in which no other source could take over, although one could before. That
// includes groups that have stopped sending altogether, which is critical if no group sends. Pinned groups are reported
// individually, and the others are combined if there are many. While all writes are rejected, it reports nothing,
// because nobody knows which sources are silent.
func findGroupWithoutStandby(l *Observation, report func(api.Problem)) {
	if l.Rejection != nil {
		return
	}
	report = l.withUnreachableNodesAdvice(report)
	var silent, alone []api.Problem
	for i := range l.Groups {
		l.reportWithoutStandby(&l.Groups[i], func(p api.Problem) {
			switch {
			case p.Effect != "":
				report(p)
			case len(l.Groups[i].SendingSources(l.Now)) == 0:
				silent = append(silent, p)
			default:
				alone = append(alone, p)
			}
		})
	}
	isSending := func(g api.GroupStatus) bool { return hasKeptSending(&g) && len(g.SendingSources(l.Now)) > 0 }
	reportTogether(l.silentGroups(silent), subjectSilent, func(p api.Problem) {
		if !slices.ContainsFunc(l.Groups, isSending) {
			p.Effect = api.DataAtRisk // servers keep unsent samples for only about two hours
		}
		report(p)
	})
	reportTogether(alone, subjectWithoutStandby, report)
}

// connectionAdvice comes first if all servers of a group are silent, because they rarely stop together.
const connectionAdvice = "Check the connection from the servers to highlander: load balancers, proxies and the network. " +
	"Do not restart a running Prometheus, because it would skip its unsent samples. Start any that has stopped. "

// silentGroupAdvice is followed by the commands that retire the group.
const silentGroupAdvice = connectionAdvice + "If the group is permanently gone: "

// withUnreachableNodesAdvice wraps report for problems about silent sources, so that their advice starts with the nodes that
// the leader cannot reach. A source that writes to such a node looks exactly like a source that has stopped.
func (l *Observation) withUnreachableNodesAdvice(report func(api.Problem)) func(api.Problem) {
	members := CountMembers(l.Members)
	missing := members.missing()
	if len(missing) == 0 {
		return report
	}
	return func(p api.Problem) {
		p.Action = fmt.Sprintf("%s cannot reach %s. If the silent sources write there, fix that first, or send them to another node. "+
			"Otherwise: %s", l.Self, humanize.List(missing), p.Action)
		report(p)
	}
}

// reportWithoutStandby reports at most one problem for a group: it is pinned to a silent source while another one
// sends, which is critical because nothing is stored; all its sources are silent; or only one still sends. heard lists
// the sources that send, and missed lists the silent ones that the group usually has.
func (l *Observation) reportWithoutStandby(g *api.GroupStatus, report func(api.Problem)) {
	now := l.Now
	p := api.Problem{Subject: SubjectOf(g.ID(), "")}
	var heard, missed []string
	var survivor *api.SourceStatus
	var first time.Time                            // when a source that still sends was first seen
	pinnedIsSilent, pinnedAt := false, time.Time{} // pinnedAt is the last request of the pinned source
	for i := range g.Sources {
		if s := &g.Sources[i]; s.IsSilent(now) {
			if s.Name == g.Pinned {
				pinnedIsSilent, pinnedAt = true, s.LastRequestAt
			}
		} else {
			heard, first = append(heard, s.Name), s.FirstRequestAt
			survivor = s
		}
	}
	if len(heard) > 1 && !pinnedIsSilent {
		return
	}
	for i := range g.Sources {
		if s := &g.Sources[i]; s.IsSilent(now) && l.isMissed(g, s, survivor) {
			missed = append(missed, s.Name)
			if s.LastRequestAt.After(p.Since) { // the problem began when the last of them fell silent
				p.Since = s.LastRequestAt
			}
		}
	}
	group := humanize.Capitalize(GroupText(g.ID()))
	switch {
	case pinnedIsSilent && len(heard) > 0 && now.Sub(first) >= api.SilentAfter:
		p.Effect, p.Since = api.DataAtRisk, pinnedAt
		p.Text = fmt.Sprintf("%s is pinned to %s, which is silent: no samples from %s are stored", group, humanize.Name(g.Pinned),
			humanize.Names(heard))
		p.Action = "Start Prometheus " + humanize.Name(g.Pinned) + ". Or let the others take over: " + sourceCommand("unpin", g.ID())
	case len(missed) == 0 || len(heard) > 1:
		return
	case len(heard) == 0:
		p.Text = fmt.Sprintf("%s has stopped sending: %s", group, silentText(missed))
		p.Action = silentGroupAdvice + forgetCommands(g)
	default:
		p.Text = fmt.Sprintf("%s has no standby: %s", group, silentText(missed))
		p.Action = fmt.Sprintf("Start Prometheus %s. If it is permanently gone: %s", humanize.Names(missed), sourceCommand("forget", g.ID(), missed[0]))
	}
	report(p)
}

// PinnedToSilent returns the warning for an operator who has just pinned a group to a silent source.
func PinnedToSilent(group fsm.GroupID, source *api.SourceStatus, now time.Time) string {
	silence := "is silent"
	if !source.LastRequestAt.IsZero() {
		silence = "has been silent for " + humanize.Duration(now.Sub(source.LastRequestAt))
	}
	return fmt.Sprintf("source %s %s: no samples of this group are stored until it sends again. To let the others take over: %s",
		humanize.Name(source.Name), silence, sourceCommand("unpin", group))
}

// forgetCommands returns the commands that remove a group. The current source must be forgotten last.
func forgetCommands(g *api.GroupStatus) string {
	var commands []string
	if g.Pinned != "" {
		commands = append(commands, sourceCommand("unpin", g.ID()))
	}
	for i := range g.Sources {
		if name := g.Sources[i].Name; name != g.Current {
			commands = append(commands, sourceCommand("forget", g.ID(), name))
		}
	}
	if g.Current != "" {
		commands = append(commands, sourceCommand("forget", g.ID(), g.Current))
	}
	return strings.Join(commands, ", then ")
}

// silentText returns "a is silent", or "a and b are silent".
func silentText(sources []string) string {
	return fmt.Sprintf("%s %s silent", humanize.Names(sources), humanize.VerbForm(len(sources), "is", "are"))
}

// findSourcePartial finds current sources that send clearly less than a standby, and sources that are missing targets.
// Sending less is only a symptom, so it is not reported for a group whose cause is already known.
func findSourcePartial(l *Observation, report func(api.Problem)) {
	explained := reportLackingSources(l, report)
	for _, p := range l.Partials {
		if explained[p.Group] {
			continue
		}
		report(api.Problem{
			Subject: SubjectOf(p.Group, p.Current),
			Text: fmt.Sprintf("Source %s of %s sends less than 90%% of what its standby %s sends",
				humanize.Name(p.Current), GroupText(p.Group), humanize.Name(p.Standby)),
			Action: fmt.Sprintf("Check whether %s has lost targets or shards. If %s has the right targets: %s",
				humanize.Name(p.Current), humanize.Name(p.Standby), sourceCommand("promote", p.Group, p.Standby)),
		})
	}
}

// namingAdvice is the action for two servers of a group that do not have different names.
const namingAdvice = "Add ?highlander_group=NAME&highlander_source=a to the remote_write url of one server, and use highlander_source=b on the other." +
	queueWarning

// queueWarning is appended to all advice that changes a server's remote_write.
const queueWarning = " Change a server's remote_write only after it has caught up: Prometheus skips unsent samples."

// twoJobsAdvice comes first if all requests are from one host, because new source names do not help with that cause.
const twoJobsAdvice = "If two jobs of one server scrape the same targets under identical labels, " +
	"remove one job or give it other labels. "

// findSourceTwice finds several servers that send under the name of one source. highlander takes them for one source,
// so it cannot deduplicate them. Apart means that they scrape different targets, so they need separate groups rather
// than separate names. Conflicts between senders without a name are left to findSourceUnnamed.
func findSourceTwice(l *Observation, report func(api.Problem)) {
	for _, c := range l.NameConflicts {
		if c.Unnamed {
			continue
		}
		who := fmt.Sprintf("Several servers send as source %s of %s, from %s", humanize.Name(c.Source), GroupText(c.Group), humanize.List(c.Hosts))
		effect, action := "each sample is stored twice or more, and there is no standby", l.doubleSendingAdvice(c.Group, c.Source)
		if len(c.Hosts) == 1 {
			who += ", or one server has several remote_write entries or scrapes its targets twice"
			action = twoJobsAdvice + action
		}
		if c.Apart {
			effect = "they scrape different targets, and none of them has a standby"
			action = "Give each pair of servers its own group: add ?highlander_group=NAME to its remote_write url." +
				ownLabelAdvice + queueWarning
		}
		report(l.explainByLabel(api.Problem{Subject: SubjectOf(c.Group, c.Source), Text: who + ": " + effect, Action: action}, c.Group))
	}
}

// findSourceUnnamed finds several servers that send without the name of a source. highlander then names sources after
// their addresses. If c.Source is set, several servers share that address and count as one source. If it is empty, each
// address is a source of the same group.
func findSourceUnnamed(l *Observation, report func(api.Problem)) {
	for _, c := range l.NameConflicts {
		if !c.Unnamed {
			continue
		}
		// A single server that sends through either of two proxies sends a random part of its scrapes from each
		// address. The intervals between those scrapes may alternate by chance, which makes it look like two servers.
		if c.Source != "" && len(l.fillsOf(c.Group).Addresses) > 0 {
			continue
		}
		effect, action := "they are treated as one source, and each sample is stored twice or more", l.doubleSendingAdvice(c.Group, "a")
		if i := slices.IndexFunc(l.Groups, func(g api.GroupStatus) bool { return g.ID() == c.Group }); c.Source == "" && i >= 0 {
			effect, action = l.describeUnnamedSenders(c.Group, l.Groups[i].Current)
		}
		report(l.explainByLabel(api.Problem{
			Subject: SubjectOf(c.Group, c.Source), Action: action,
			Text: fmt.Sprintf("Several servers without a name send from %s: %s", abbreviatedList(c.Hosts), effect),
		}, c.Group))
	}
}

// SubjectOf returns the subject of a problem with a group or with one of its sources: TENANT/GROUP/SOURCE.
func SubjectOf(group fsm.GroupID, source string) string {
	return strings.Trim(strings.Join([]string{group.Tenant, group.Name, source}, "/"), "/")
}

// sourceCommand returns a command line of `highlander source` for a group or one of its sources.
func sourceCommand(op string, group fsm.GroupID, source ...string) string {
	words := []string{"highlander", "source", op}
	if group.Tenant != "" {
		words = append(words, "--tenant", humanize.ShellWord(group.Tenant))
	}
	words = append(words, humanize.Arguments(append([]string{group.Name}, source...)...))
	return "`" + strings.Join(words, " ") + "`"
}

// GroupText names a group in a sentence: group prod of tenant a.
func GroupText(group fsm.GroupID) string {
	if group.Tenant == "" {
		return "group " + humanize.Name(group.Name)
	}
	return fmt.Sprintf("group %s of tenant %s", humanize.Name(group.Name), humanize.Name(group.Tenant))
}

const (
	// A silent source is reported for as long as it had been sending alongside another source, but for at least
	// missedMin. If they had been sending together for regularAfter or longer, it is reported for missedMax.
	regularAfter = 24 * time.Hour
	missedMax    = 7 * 24 * time.Hour
	missedMin    = 10 * time.Minute
	// rollingUpdateMax is how long the old and the new pod of one server may both send during a rolling update.
	rollingUpdateMax = 5 * time.Minute
)

// pairing says how long a source was sending alongside another source, and how long the group had only one source
// before that.
type pairing struct{ together, alone time.Duration }

// isUsual reports whether the group usually has both sources. That is the case if they sent together for longer than a
// rolling update takes, or at least as long as the group had only one source before. Otherwise one probably just
// replaced the other, and its silence is no problem.
func (p pairing) isUsual() bool {
	return p.together >= rollingUpdateMax || p.together > 0 && p.together >= p.alone
}

// isMissed reports whether a silent source should be reported. survivor is a source that still sends, or nil. A pod
// that was replaced under a new name must not remain a problem. So a source is reported only if it usually sent
// alongside another source (isUsual), and only for a time that grows with how long it did. That duration comes from the
// times of their requests, or from the replicated counters if they show a longer one. Without a survivor, the source's
// own time of sending counts.
func (l *Observation) isMissed(g *api.GroupStatus, silent, survivor *api.SourceStatus) bool {
	if silent.LastRequestAt.IsZero() {
		return l.isMissedSinceRestart(g, silent, survivor)
	}
	silence := l.Now.Sub(silent.LastRequestAt)
	if survivor == nil {
		active := silent.LastRequestAt.Sub(silent.FirstRequestAt)
		return active > 0 && silence <= reportedFor(active)
	}
	p := observedPairing(g, silent)
	if counted, isKnown := l.countedPairing(g, silent, survivor); isKnown && counted.together >= rollingUpdateMax {
		p.together = max(p.together, counted.together) // the times of requests reach back only to the last restart
	} else {
		p.alone = max(p.alone, counted.alone)
	}
	return p.isUsual() && silence <= reportedFor(p.together)
}

// isMissedSinceRestart reports whether a source that has sent nothing since all nodes were restarted should be reported
// as silent. survivor is a source of the group that still sends, or nil. The times of the silent source's requests are
// lost, so its silence is measured from the survivor's first request, or from the start of this node. If the counters
// show how long the two sent together, it is reported only if it was a usual member of the group, and for a time that
// grows with how long it was one.
func (l *Observation) isMissedSinceRestart(g *api.GroupStatus, silent, survivor *api.SourceStatus) bool {
	if l.Now.Sub(g.NewestSampleAt) > missedMax { // the whole group has been gone for long
		return false
	}
	if survivor == nil {
		return l.Now.Sub(l.Started) >= api.SilentAfter
	}
	silence := l.Now.Sub(cmp.Or(survivor.FirstRequestAt, l.Started))
	if silence < api.SilentAfter {
		return false
	}
	p, isKnown := l.countedPairing(g, silent, survivor)
	if !isKnown { // a request is discarded only if another source has covered it
		return silence <= missedMax && (g.Standby.Backfilled == 0 || g.Standby.Discarded > 0)
	}
	return p.isUsual() && silence <= reportedFor(p.together)
}

// reportedFor returns for how long a silent source is reported, given how long it had been sending with its group.
func reportedFor(together time.Duration) time.Duration {
	if together >= regularAfter {
		return missedMax
	}
	return max(together, missedMin)
}

// observedPairing returns the longest time for which a source has sent beside another one, by the times of their
// requests. The other one may be silent too: both pods of a pair may have been replaced, and only one has come up.
func observedPairing(g *api.GroupStatus, s *api.SourceStatus) (longest pairing) {
	for i := range g.Sources {
		other := &g.Sources[i]
		if other == s || other.LastRequestAt.IsZero() {
			continue
		}
		together := min(s.LastRequestAt.Sub(s.FirstRequestAt), other.LastRequestAt.Sub(other.FirstRequestAt),
			s.LastRequestAt.Sub(other.FirstRequestAt), other.LastRequestAt.Sub(s.FirstRequestAt))
		if together > longest.together {
			longest = pairing{together, s.FirstRequestAt.Sub(other.FirstRequestAt).Abs()}
		}
	}
	return longest
}

// countedPairing estimates how long silent and survivor sent together, and how long the group had only one source
// before. It uses the replicated counters, which survive a restart, and converts samples to time at the group's current
// rate. A source is a standby only while another one sends, so its time as a standby is the time together. isKnown is
// false before the rate is known, or if the standbys' samples have not been counted.
func (l *Observation) countedPairing(g *api.GroupStatus, silent, survivor *api.SourceStatus) (p pairing, isKnown bool) {
	if g.AcceptedPerSecond <= 0 || g.Standby.Requests > 0 && g.StandbySamples.Sent == 0 {
		return p, false
	}
	timeFor := func(samples float64) time.Duration {
		return time.Duration(min(samples/g.AcceptedPerSecond, missedMax.Seconds()) * float64(time.Second))
	}
	samplesPerRequest := float64(g.StandbySamples.Sent) / float64(max(g.Standby.Requests, 1))
	for _, s := range []*api.SourceStatus{silent, survivor} {
		asStandby := timeFor(float64(s.StandbyRequests) * samplesPerRequest)
		if s.Received > s.Filled { // before it took over, it was the standby of a stopped source
			asStandby -= max(time.Duration(l.Config.Sources.FailoverTimeout), timeFor(backfilledOf(g, s.Name)))
		}
		p.together = max(p.together, asStandby)
	}
	var earlier uint64
	for i := range g.Sources {
		if s := &g.Sources[i]; s != survivor {
			earlier += s.Received
		}
	}
	p.alone = timeFor(float64(earlier)) - p.together
	return p, true
}

// backfilledOf returns how many samples a source had sent as a standby that no other source had delivered. With long or
// unknown intervals, a replaced pod counts as silent only after minutes, and its successor is a standby until then.
func backfilledOf(g *api.GroupStatus, source string) (samples float64) {
	for _, change := range g.Switchovers {
		if change.To == source {
			samples += float64(change.Backfilled)
		}
	}
	return samples
}

// separateGroupsMax is the most groups that each get their own problem for the same symptom. If more groups are affected,
// they usually share one cause.
const separateGroupsMax = 3

// Subjects of the problems that cover many groups.
const (
	subjectSilent         = "silent groups"
	subjectWithoutStandby = "groups without a standby"
)

// StandsFor reports whether g is one of the groups of p, if p combines many groups that are silent or have no standby.
// Such a problem names only a few of its groups, so the answer comes from how many of g's sources are sending: none, or
// one of several.
func StandsFor(p *api.Problem, g *api.GroupStatus, now time.Time) bool {
	if p.Kind != api.KindWithoutStandby {
		return false
	}
	heard := len(g.SendingSources(now))
	return p.Subject == subjectSilent && heard == 0 || p.Subject == subjectWithoutStandby && heard == 1 && len(g.Sources) > 1
}

// reportTogether reports up to separateGroupsMax problems individually. It combines more than that into one problem.
// found has one problem for each group, and subject says what they have in common: all their sources are silent
// (subjectSilent), or only one still sends.
func reportTogether(found []api.Problem, subject string, report func(api.Problem)) {
	if len(found) <= separateGroupsMax {
		for _, p := range found {
			report(p)
		}
		return
	}
	const forgetAdvice = "`highlander source list` shows the silent sources. " +
		"For each one that is permanently gone: `highlander source forget GROUP SOURCE`"
	all := api.Problem{
		Subject: subject, Text: fmt.Sprintf("%s have no standby: each has only one source that is sending", humanize.Count(len(found), "group")),
		Action: "Look for a common cause, such as the network or a load balancer. " + forgetAdvice,
	}
	if subject == subjectSilent {
		all.Action = connectionAdvice + forgetAdvice
		all.Text = fmt.Sprintf("%s have stopped sending: all their sources are silent", humanize.Count(len(found), "group"))
	}
	var names []string
	for _, p := range found {
		names = append(names, p.Subject)
		if all.Since.IsZero() || !p.Since.IsZero() && p.Since.Before(all.Since) {
			all.Since = p.Since
		}
	}
	slices.Sort(names)
	all.Detail = humanize.Names(append(names[:separateGroupsMax], humanize.Number(len(found)-separateGroupsMax)+" more")) + "."
	report(all)
}
