package problems

import (
	"encoding/json"
	"errors"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/server/admission"
	"github.com/highlander-io/highlander/server/disk"
)

// healthy returns the observation of a cluster with three nodes and no problem, an hour after began.
func healthy() *Observation {
	c := config.Default()
	c.Cluster.Join = []string{"n1", "n2", "n3"}
	l := &Observation{
		Now: after(3600), Started: began, Self: "n1", Config: &c, Disk: disk.State{TimeToFull: math.Inf(1)}, ConfigFile: "/etc/h.yml",
		Reports: map[string]NodeReport{},
	}
	for _, name := range []string{"n1", "n2", "n3"} {
		l.Members = append(l.Members, cluster.NodeStatus{Name: name, Voter: true, Reachable: true, Info: cluster.Info{ConfigHash: "x"}})
		l.Reports[name] = NodeReport{Hashes: map[string]string{"remote_write lts": "1"}, Time: l.Now}
	}
	l.Registered = map[string]fsm.Destination{"lts": {Name: "lts"}}
	l.Destinations = []egress.Status{{Name: "lts", Configured: true, State: egress.Up}}
	l.Groups = []api.GroupStatus{{Name: "prod", Current: "a", Sources: []api.SourceStatus{heard("a", 0), heard("b", 0)}}}
	return l
}

// heard returns a source whose last request came this number of seconds before the observation.
func heard(name string, silent int) api.SourceStatus {
	last := after(3600 - silent)
	return api.SourceStatus{Name: name, FirstRequestAt: began, LastRequestAt: last, NewestSampleAt: last, IntervalSeconds: 5}
}

// down makes a node unreachable.
func (l *Observation) down(node int) {
	delete(l.Reports, l.Members[node].Name)
	l.Members[node].Reachable = false
}

// unconfigure takes lts out of the files of all nodes.
func (l *Observation) unconfigure() {
	l.Destinations[0].Configured = false
	for _, r := range l.Reports {
		clear(r.Hashes)
	}
}

// rename gives lts the name its. lts has a backlog, of which some samples were accepted after the change.
func (l *Observation) rename(backlog, acceptedSince uint64) {
	l.unconfigure()
	l.Registered["lts"] = fsm.Destination{Name: "lts", Accepted: backlog, Backlog: fsm.Backlog{Entries: 1, Samples: backlog}}
	l.Registered["its"] = fsm.Destination{Name: "its", Accepted: acceptedSince, Delivered: acceptedSince}
	l.Destinations = append(l.Destinations, egress.Status{Name: "its", Configured: true, State: egress.Up})
}

// Each kind of problem is found. Its text says what is wrong, and its action names the command or setting that helps.
func TestKindsOfProblems(t *testing.T) {
	for _, test := range []struct {
		name, kind, severity, text, action string
		change                             func(*Observation)
	}{
		{"nothing", "", "", "", "", func(*Observation) {}},
		{"a node is down", "node_down", api.Warning, "n3 is down, 2 of 3 nodes are left", "replace it", func(l *Observation) { l.down(2) }},
		{"a node in another cluster", "cluster_split", api.Critical, "n3 is not in the same cluster as n1", "no backlog", func(l *Observation) {
			l.down(2)
			l.Split = []string{"n3"}
		}},
		{"a node is being replaced", "", "", "", "", func(l *Observation) {
			l.Members = append(l.Members, cluster.NodeStatus{Name: "n3", Voter: true})
		}},
		{"another file on one node", "configuration_differs", api.Warning, "n2 has a different configuration from n1 and n3: sources.max_lag", "restart", func(l *Observation) {
			l.Members[1].Info.ConfigHash = "y"
			l.Reports["n2"].Hashes["sources.max_lag"] = "2"
		}},
		{"a clock is ahead", "clock_differs", api.Warning, "The clock of n2 is ahead of the clock of n1 by 90s", "timedatectl", func(l *Observation) {
			l.Reports["n2"] = NodeReport{Hashes: l.Reports["n2"].Hashes, Time: l.Now.Add(90 * time.Second)}
		}},
		{"a source's clock is ahead", "clock_differs", api.Warning, "The clock of source b of group prod is ahead by 5m", "timedatectl", func(l *Observation) {
			l.Groups[0].Sources[1].ClockAheadSeconds, l.Groups[0].Sources[1].NewestSampleAt = 300, began
		}},
		{"only a standby that is ahead sends", "clock_differs", api.Critical, "the current source is silent", "timedatectl", func(l *Observation) {
			l.Groups[0].Sources[0], l.Groups[0].Sources[1].ClockAheadSeconds = api.SourceStatus{Name: "a"}, 300
		}},
		{"counters", "counters_differ", api.Warning, "The counters of destination lts do not add up", "report it", func(l *Observation) { l.Registered["lts"] = fsm.Destination{Name: "lts", Accepted: 1} }},
		{"no answer", "destination_down", api.Warning, "lts is unreachable or failing: connection refused", "storage is running", func(l *Observation) {
			l.Destinations[0].State, l.Destinations[0].Error = egress.Retrying, "connection refused"
		}},
		{"a failure of a moment", "", "", "", "", func(l *Observation) {
			l.Destinations[0].State, l.Destinations[0].Since = egress.Retrying, l.Now.Add(-time.Second)
		}},
		{"credentials", "destination_blocked", api.Warning, "lts refuses all writes: HTTP 401", "credentials", func(l *Observation) {
			l.Destinations[0].State, l.Destinations[0].Error = egress.Blocked, "HTTP 401"
		}},
		{"an old backlog that grows", "destination_behind", api.Warning, "lts accepts samples more slowly than they arrive: it is 10m behind", "max_shards", func(l *Observation) {
			l.Registered["lts"] = fsm.Destination{Name: "lts", Accepted: 9, Backlog: fsm.Backlog{Entries: 1, Samples: 9}}
			l.Past.Backlogs = map[string][]Point{"lts": {{At: l.Now.Add(-behindAfter), Samples: 5}}}
			l.Destinations[0].Oldest = 10 * time.Minute
		}},
		{"a backlog that waits for its deadline", "", "", "", "", func(l *Observation) {
			l.Registered["lts"] = fsm.Destination{Name: "lts", Accepted: 9, Backlog: fsm.Backlog{Entries: 1, Samples: 9}}
			l.Past.Backlogs = map[string][]Point{"lts": {{At: l.Now.Add(-behindAfter), Samples: 5}}}
			l.Destinations[0].Oldest, l.Destinations[0].Deadline = 10*time.Minute, 10*time.Minute
		}},
		{"an old backlog that shrinks", "", "", "", "", func(l *Observation) {
			l.Past.Backlogs = map[string][]Point{"lts": {{At: l.Now.Add(-behindAfter), Samples: 5}}}
			l.Destinations[0].Oldest = 10 * time.Minute
		}},
		{"a backlog at its bound", "destination_behind", api.Critical, "Writes are rejected: the backlog of destination lts is at its max_backlog_bytes", "max_backlog_bytes", func(l *Observation) {
			l.OversizedBacklogs = []admission.BacklogExcess{{Destination: "lts"}}
		}},
		{"no destination", "destination_unconfigured", api.Critical, "Writes are rejected: there is no destination", "remote_write", func(l *Observation) {
			l.Destinations, l.Registered = nil, nil
		}},
		{"in no file any more", "destination_unconfigured", api.Warning, "lts receives no samples: it is not in any node's configuration", "highlander destination forget lts", func(l *Observation) {
			l.unconfigure()
		}},
		{"removed beside another with its URL", "destination_unconfigured", api.Warning, "not in any node's configuration", "Put it back", func(l *Observation) {
			l.rename(7, 7)
		}},
		{"renamed with a backlog", "destination_unconfigured", api.Warning, "lts receives no samples", "never keep both names", func(l *Observation) {
			l.rename(12, 7)
		}},
		{"not in the leader's file", "destination_unconfigured", api.Warning, "it is configured on n2 and n3, but not on the leader", "reload", func(l *Observation) {
			l.Destinations[0].Configured = false
			clear(l.Reports["n1"].Hashes)
		}},
		{"deduplication by arrival", "stream_deduplication", api.Warning, "lts runs with -streamAggr.dedupInterval=30s", "Remove that flag", func(l *Observation) {
			l.Destinations[0].StreamDedupFlag = "-streamAggr.dedupInterval=30s"
		}},
		{"an account in the URL", "tenant_overridden", api.Warning, "The account in the URL of lts overrides", "/insert/prometheus/", func(l *Observation) {
			l.Destinations[0].OverriddenTenant = "AccountID: 7"
		}},
		{"a window that the storage lacks", "window_differs", api.Warning, "and lts disagree about out_of_order_time_window: refused", "Set that window in the storage", func(l *Observation) {
			l.Destinations[0].WindowRefusal = "refused"
		}},
		{"too many series to regroup", "regrouping_limited", api.Warning, "has memory for only 320,000 series", "GOMEMLIMIT", func(l *Observation) {
			l.Destinations[0].RegroupLimit = 320_000
			l.Destinations[0].Deadline = time.Minute
		}},
		{"refused series", "series_refused", api.Warning, `lts refuses 3 series of job "node": label value too long; and series of 1 more job`, "out-of-order window: `highlander dead-letter retry --destination lts`", func(l *Observation) {
			l.Destinations[0].Refused = []egress.RefusedJob{{Job: "node", Series: 3, Answer: "label value too long"}, {Job: "x", Series: 1}}
		}},
		{"samples that are too old for the storage or for highlander", "samples_too_old", api.Warning, "sample_age_limit", "`highlander destination pause lts`. Raise sample_age_limit", func(l *Observation) {
			l.Drops = DropCounts{{"lts", egress.DroppedTooOld}: {samples: 1, last: l.Now}}
			l.Config.RemoteWrite = []config.RemoteWrite{{Name: "lts", QueueConfig: config.QueueConfig{SampleAgeLimit: 1}}}
		}},
		{"samples that were too old hours ago", "", "", "", "", func(l *Observation) {
			l.Drops = DropCounts{{"lts", egress.DroppedTooOld}: {samples: 1, last: l.Now.Add(-lossMemory)}}
		}},
		{"drop_oldest", "samples_dropped", api.Critical, "The oldest samples for lts were dropped", "max_backlog_bytes", func(l *Observation) {
			l.Drops = DropCounts{{"lts", egress.DroppedFull}: {samples: 1, last: l.Now.Add(-10 * time.Minute)}}
		}},
		{"no room for dead letters", "samples_dropped", api.Warning, "Dead letters of lts", "dead-letter list", func(l *Observation) {
			l.Drops = DropCounts{}.Update([]fsm.Destination{{Name: "lts", Dropped: map[string]uint64{fsm.DroppedTrimmed: 1}}}, l.Now)
		}},
		{"spoiled labels", "samples_dropped", api.Warning, "have invalid labels", "write_relabel_configs", func(l *Observation) {
			l.Drops = DropCounts{}.Update([]fsm.Destination{{Name: "lts", Dropped: map[string]uint64{egress.DroppedInvalid: 1}}}, l.Now)
		}},
		{"out of order all the time", "samples_dropped", api.Warning, "lts keeps refusing samples", "same labels", func(l *Observation) {
			l.Drops = DropCounts{{"lts", egress.DroppedOutOfOrder}: {samples: 1, since: began, last: l.Now}}
		}},
		{"out of order after a change of leader", "", "", "", "", func(l *Observation) {
			l.Drops = DropCounts{{"lts", egress.DroppedOutOfOrder}: {samples: 1, since: l.Now, last: l.Now}}
		}},
		{"a long pause", "destination_behind", api.Warning, "lts is paused", "highlander destination resume lts", func(l *Observation) {
			l.Destinations[0].State, l.Destinations[0].Oldest = egress.Paused, time.Hour
		}},
		{"a log that fills in bursts", "disk_short", api.Warning, "is running out of space", "", func(l *Observation) { l.Disk.NearlyFull = true }},
		{"no room for standbys", "disk_short", api.Warning, "is running out of space", "", func(l *Observation) { l.NoStandbyRoom = errors.New("short") }},
		{"a refused tenant", "tenant_refused", api.Warning, `lts refuses or limits tenant "team": over quota`, "limits", func(l *Observation) {
			l.Destinations[0].Tenants = []egress.RefusedTenant{{Tenant: "team", Answer: "over quota"}}
		}},
		{"a group that fills the log", "share_used_up", api.Critical, "Writes of group prod are rejected, so that the others can continue", "Fix the destination", func(l *Observation) {
			l.Shares = admission.Shares{Groups: map[fsm.GroupID]float64{{Name: "prod"}: 0.7}}
		}},
		{"a silent standby", "group_without_standby", api.Warning, "Group prod has no standby: b is silent", "highlander source forget prod b", func(l *Observation) {
			l.Groups[0].Sources[1] = heard("b", 120)
		}},
		{"a slow standby", "", "", "", "", func(l *Observation) {
			l.Groups[0].Sources[1] = heard("b", 120)
			l.Groups[0].Sources[1].IntervalSeconds = 100
		}},
		{"one of three sources is silent", "", "", "", "", func(l *Observation) {
			l.Groups[0].Sources = append(l.Groups[0].Sources, heard("c", 120))
		}},
		{"a source that was tried an hour ago", "", "", "", "", func(l *Observation) { l.Groups[0].Sources[1] = heard("b", 3590) }},
		{"a server that has a new name since it was restarted", "", "", "", "", func(l *Observation) {
			l.Groups[0].Sources[0].FirstRequestAt = l.Now.Add(-100 * time.Second)
			l.Groups[0].Sources[1] = heard("b", 120)
		}},
		{"a pinned source that nobody remembers", "group_without_standby", api.Critical, "Group prod is pinned to a", "highlander source unpin prod", func(l *Observation) {
			l.Groups[0].Pinned, l.Groups[0].Sources[0] = "a", api.SourceStatus{Name: "a"}
		}},
		{"a standby unknown since the start", "group_without_standby", api.Warning, "b is silent", "forget prod b", func(l *Observation) {
			l.Groups[0].NewestSampleAt, l.Groups[0].Sources[1] = l.Now, api.SourceStatus{Name: "b"}
		}},
		{"the same, just after the start", "", "", "", "", func(l *Observation) {
			l.Groups[0].NewestSampleAt, l.Groups[0].Sources[1] = l.Now, api.SourceStatus{Name: "b"}
			l.Groups[0].Sources[0].FirstRequestAt = l.Now.Add(-api.SilentAfter / 2)
		}},
		{"a group unknown since the start", "group_without_standby", api.Critical, "has stopped sending", "forget", func(l *Observation) {
			l.Groups[0].NewestSampleAt, l.Groups[0].Sources = began, []api.SourceStatus{{Name: "a"}, {Name: "b"}}
			silence := fsm.GapRecord{ID: 1, Group: new(l.Groups[0].ID()), Period: fsm.Period{From: began.UnixMilli()}, Found: l.Now.UnixMilli()}
			silence.Missing = []fsm.Period{silence.Period}
			l.Gaps = api.NewGapList([]fsm.GapRecord{silence}, 1)
		}},
		{"the same, but it is gone for long", "", "", "", "", func(l *Observation) {
			l.Groups[0].NewestSampleAt, l.Groups[0].Sources = began.Add(-missedMax), []api.SourceStatus{{Name: "a"}, {Name: "b"}}
		}},
		{"a silent group", "group_without_standby", api.Critical, "Group prod has stopped sending: a and b are silent", "forget prod b`, then `highlander source forget prod a`", func(l *Observation) {
			l.Groups[0].Sources = []api.SourceStatus{heard("a", 120), heard("b", 100)}
		}},
		{"sources that are rejected", "", "", "", "", func(l *Observation) {
			l.Groups[0].Sources, l.Rejection = []api.SourceStatus{heard("a", 120), heard("b", 100)}, admission.ErrStopping
		}},
		{"a pinned source is silent", "group_without_standby", api.Critical, "Group prod is pinned to a, which is silent: no samples from b are stored", "highlander source unpin prod", func(l *Observation) {
			l.Groups[0].Pinned, l.Groups[0].Sources[0] = "a", heard("a", 120)
		}},
		{"a silent path", "path_silent", api.Warning, "Source a of group prod sends nothing via n2", "forget --path n2 prod a", func(l *Observation) {
			l.Groups[0].Sources[0].Paths = []api.PathStatus{{Name: "n1", LastRequestAt: l.Now}, {Name: "n2", LastRequestAt: after(3500)}}
			l.ReachableSince = map[string]time.Time{"n1": began, "n2": began, "n3": began}
		}},
		{"a path to a removed node", "path_silent", api.Warning, "Source a of group prod sends nothing via n7, and the cluster has no such node", "one server at a time", func(l *Observation) {
			l.Groups[0].Sources[0].Paths = []api.PathStatus{{Name: "n1", LastRequestAt: l.Now}, {Name: "n7", LastRequestAt: after(3500)}}
			l.ReachableSince = map[string]time.Time{"n1": began, "n2": began, "n3": began}
		}},
		{"many elections", "elections_frequent", api.Warning, "Leader elections are frequent", "cluster.election_timeout (now 700ms)", func(l *Observation) {
			l.Elections = 6
		}},
		{"a silent path whose node is just back", "", "", "", "", func(l *Observation) {
			l.Groups[0].Sources[0].Paths = []api.PathStatus{{Name: "n2", LastRequestAt: began}, {Name: "any", LastRequestAt: began}}
			l.ReachableSince = map[string]time.Time{"n1": began, "n2": after(3590), "n3": began}
		}},
		{"old samples", "source_behind", api.Warning, "Source a of group prod is behind: its newest samples are 20m old", "max_shards", func(l *Observation) {
			l.observeLags("a", 20*time.Minute, 20*time.Minute, trendPeriod)
		}},
		{"lost targets", "source_partial", api.Warning, "Source a of group prod sends less than 90%", "highlander source promote prod b", func(l *Observation) {
			l.Partials = []ingest.PartialSource{{Group: fsm.GroupID{Name: "prod"}, Current: "a", Standby: "b"}}
		}},
		{"a source lacks targets", "source_partial", api.Warning, "Source a of group prod is missing targets of job node that b scrapes", "Targets page", func(l *Observation) {
			l.Partials = []ingest.PartialSource{{Group: fsm.GroupID{Name: "prod"}, Current: "a", Standby: "b"}}
			lacks := []ingest.LackingSource{{Source: "a", Other: "b", IsCurrent: true, Targets: 5, Jobs: []string{"node"}}}
			l.Fills = []ingest.FillStatus{{Group: fsm.GroupID{Name: "prod"}, Lacks: lacks}}
		}},
		{"an entry has a drop rule", "paths_differ", api.Warning, "Source a of group prod sends different samples via n1", "entry for n1", func(l *Observation) {
			l.PathDifferences = []ingest.PathDifference{{
				Group: fsm.GroupID{Name: "prod"}, Source: "a", Odd: []string{"n1"}, Samples: map[string]int{"n1": 60, "n2": 90, "n3": 90},
			}}
		}},
		{"entries were not renamed", "paths_differ", api.Warning, "Another server sends as source a of group prod via n2 and n3", "entries for n2 and n3", func(l *Observation) {
			l.PathDifferences = []ingest.PathDifference{{
				Group: fsm.GroupID{Name: "prod"}, Source: "a", Odd: []string{"n2", "n3"}, HasOtherServer: true,
				Samples: map[string]int{"n1": 90, "n2": 180, "n3": 180},
			}}
		}},
		{"shards in one group", "sources_differ", api.Warning, "The sources of group prod scrape different targets", "If they are shards or sites, give each its own group", func(l *Observation) {
			lacks := []ingest.LackingSource{{Source: "a", Other: "b", IsCurrent: true, Targets: 5}, {Source: "b", Other: "a", Targets: 4}}
			l.Fills = []ingest.FillStatus{{Group: fsm.GroupID{Name: "prod"}, Lacks: lacks, Differ: true}}
		}},
		{"shards need a label too", "sources_differ", api.Warning, "The sources of group prod scrape different targets",
			"different external labels", func(l *Observation) {
				l.Fills = []ingest.FillStatus{{Group: fsm.GroupID{Name: "prod"}, Differ: true}}
			}},
		{"a replica label stays", "sources_differ", api.Warning, "The sources of group prod have almost no series in common", "sources.labels", func(l *Observation) {
			l.Fills = []ingest.FillStatus{{Group: fsm.GroupID{Name: "prod"}, Differ: true, SharesFewSeries: true}}
		}},
		{"single servers in one group", "sources_differ", api.Warning, "The sources of group prod are not replicas of each other, so all samples of b are stored too", "its own group", func(l *Observation) {
			l.Fills = []ingest.FillStatus{{Group: fsm.GroupID{Name: "prod"}, Differ: true, Strangers: []string{"b"}}}
		}},
		{"two clusters in one group", "source_partial", api.Warning, "Source a of group monitoring/k8s is missing targets that b scrapes. Its servers differ in the label cluster (east, west)", "{group: [cluster, prometheus], replica: prometheus_replica}", func(l *Observation) {
			id := fsm.GroupID{Name: "monitoring/k8s"}
			l.Fills = []ingest.FillStatus{{Group: id, Lacks: []ingest.LackingSource{{Source: "a", Other: "b", IsCurrent: true, Targets: 5}}}}
			l.DifferingLabels = map[fsm.GroupID]ingest.DifferingLabel{id: {Name: "cluster", Values: []string{"east", "west"}}}
		}},
		{"an allow-list leaves out up", "group_lacks_up", api.Warning, "The sources of group prod do not send the metric up", "Keep the metrics up and scrape_*", func(l *Observation) {
			l.Fills = []ingest.FillStatus{{Group: fsm.GroupID{Name: "prod"}, LacksUp: true}}
		}},
		{
			"an exporter has the replica label", "series_merged", api.Critical,
			"Source a of group prod sends several values of the replica label", "Use __replica__", func(l *Observation) {
				l.MergedSeries = map[fsm.GroupID]ingest.MergedSeries{{Name: "prod"}: {Source: "a", Values: []string{"0", "1"}}}
			},
		},
		{"a parameter for the storage", "sender_option_ignored", api.Warning, "The URL parameter extra_label of a sender is ignored", "external_labels", func(l *Observation) {
			l.Ignored = []ingest.Ignored{{Name: "extra_label", IsParameter: true, Reason: ingest.IgnoredForStorage, Host: "h"}}
		}},
		{"too many series for fills", "fills_limited", api.Warning, "Some series of group prod get no fills", "sources.fill_max_bytes", func(l *Observation) {
			l.Fills = []ingest.FillStatus{{Group: fsm.GroupID{Name: "prod"}, IsFull: true}}
		}},
		{"one name for two", "source_twice", api.Warning, "Several servers send as source a of group prod, from h1 and h2: each sample is stored twice", "highlander_source=a", func(l *Observation) {
			l.NameConflicts = []ingest.NameConflict{{Group: fsm.GroupID{Name: "prod"}, Source: "a", Hosts: []string{"h1", "h2"}}}
		}},
		{
			"two jobs with the same labels", "source_twice", api.Warning,
			"Several servers send as source a of group prod, from h1, or one server has several remote_write entries or scrapes its targets twice",
			"If two jobs of one server", func(l *Observation) {
				l.NameConflicts = []ingest.NameConflict{{Group: fsm.GroupID{Name: "prod"}, Source: "a", Hosts: []string{"h1"}}}
			},
		},
		{"no names", "source_unnamed", api.Warning, "Several servers without a name send from h1: they are treated as one source", "highlander_source=a", func(l *Observation) {
			l.NameConflicts = []ingest.NameConflict{{Group: fsm.GroupID{Name: "prod"}, Source: "h1", Hosts: []string{"h1"}, Unnamed: true}}
		}},
		{"a certificate that ends", "certificate_expires", api.Warning, "The certificate for the web port of n1 expires on 2026-01-12: web.pem", "Replace the file", func(l *Observation) {
			l.Certificates = []config.Certificate{{Usage: "web", File: "web.pem", Ends: l.Now.Add(10 * 24 * time.Hour)}, {Usage: "cluster", File: "node.pem", Ends: l.Now.Add(31 * 24 * time.Hour)}}
		}},
		{"a certificate of the cluster port", "certificate_expires", api.Critical, "The certificate for the cluster port of n1 expires", "`highlander tls node n1 --force`", func(l *Observation) {
			l.Certificates = []config.Certificate{{Usage: "cluster", Ends: l.Now.Add(time.Hour)}}
		}},
		{"a certificate that has ended", "certificate_expires", api.Critical, "expired on 2026-01-01", "Replace the file", func(l *Observation) {
			l.Certificates = []config.Certificate{{Usage: "web", File: "web.pem", Ends: l.Now.Add(-24 * time.Hour)}}
		}},
		{"a full log", "disk_short", api.Critical, "The log of n1 is full: writes are rejected", "storage.max_bytes", func(l *Observation) { l.Disk.Full = "it holds 5 bytes" }},
		{"a log that drops", "disk_short", api.Critical, "The log of n1 is full: the oldest samples are dropped", "", func(l *Observation) {
			l.Disk.Full, l.Config.Storage.WhenFull = "it holds 5 bytes", config.DropOldest
		}},
		{"a log that is full soon", "disk_short", api.Critical, "The log of n1 will soon be full", "", func(l *Observation) {
			l.Disk.TimeToFull, l.Disk.FillsSince = 3600, l.Now.Add(-disk.GrowthWindow)
		}},
		{"a backlog near its own limit", "disk_short", api.Critical, "The log of n1 will soon be full", "destination lts", func(l *Observation) {
			l.Disk.TimeToLimit = map[string]float64{"lts": 150}
			l.Disk.FillsSince = l.Now.Add(-disk.GrowthWindow)
		}},
		{"a log that fills beside a full backlog", "disk_short", api.Critical, "The log of n1 will soon be full", "more room", func(l *Observation) {
			l.Disk.TimeToFull = 3600
			l.Disk.TimeToLimit = map[string]float64{"trial": 0}
			l.Disk.FillsSince = l.Now.Add(-disk.GrowthWindow)
		}},
		{"a log that fills for a moment", "", "", "", "", func(l *Observation) { l.Disk.TimeToFull, l.Disk.FillsSince = 3600, l.Now }},
		{"a bad file", "reload_failed", api.Warning, "n1 cannot use its configuration file: line 3", "`highlander config check /etc/h.yml`", func(l *Observation) { l.Reload = errors.New("line 3") }},
		{"nodes that do not belong to the cluster", "node_down", api.Warning, "cluster.join names 3 nodes, but only 1 belongs to the cluster: n1", "Start the others on empty disks", func(l *Observation) {
			l.Members = l.Members[:1]
		}},
		{"no cluster.join", "join_unconfigured", api.Warning, "n1 has no cluster.join", "all 3 nodes", func(l *Observation) { l.Config.Cluster.Join = nil }},
		{"a cluster of its own", "join_unconfigured", api.Critical, "n1 rejects writes: another cluster", "highlander cluster remove n1", func(l *Observation) { l.Foreign = errors.New("another cluster") }},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := healthy()
			test.change(l)
			found := append(l.findProblems(nodeProblems), l.findProblems(clusterProblems)...)
			if test.kind == "" {
				if len(found) > 0 {
					t.Errorf("%+v, want no problem", found)
				}
				return
			}
			if len(found) != 1 {
				t.Fatalf("%+v, want one problem", found)
			}
			p := found[0]
			if p.Kind != test.kind || p.Severity != test.severity || !strings.Contains(p.Text, test.text) || !strings.Contains(p.Action, test.action) || p.Action == "" {
				t.Errorf("%+v, want %s %s %q %q", p, test.severity, test.kind, test.text, test.action)
			}
			if strings.Contains(p.Action, "highlander_group") && !strings.Contains(p.Action, queueWarning) {
				t.Errorf("%q changes a server's URL without a warning", p.Action)
			}
			if text, err := json.Marshal(found); err != nil || strings.Contains(string(text), "%!") {
				t.Errorf("%s, %v", text, err)
			}
		})
	}
}

// Samples that were dropped before a node started are no news. Later ones count from the first to the last, with pauses in between.
func TestDropCounts(t *testing.T) {
	var counts DropCounts
	for _, look := range []struct {
		at      int
		dropped uint64
		want    dropCount
	}{
		{0, 100, dropCount{total: 100}},
		{1, 103, dropCount{total: 103, samples: 3, since: after(1), last: after(1)}},
		{1000, 104, dropCount{total: 104, samples: 4, since: after(1), last: after(1000)}},
		{1001, 104, dropCount{total: 104, samples: 4, since: after(1), last: after(1000)}},
		{9000, 106, dropCount{total: 106, samples: 2, since: after(9000), last: after(9000)}},
		{9001, 0, dropCount{samples: 2, since: after(9000), last: after(9000)}}, // forgotten and registered again
	} {
		counts = counts.Update([]fsm.Destination{{Name: "lts", Dropped: map[string]uint64{egress.DroppedTooOld: look.dropped}}}, after(look.at))
		if got := counts[dropID{"lts", egress.DroppedTooOld}]; got != look.want {
			t.Errorf("after %d s: %+v, want %+v", look.at, got, look.want)
		}
	}
	counts = counts.Update([]fsm.Destination{{Name: "new", Dropped: map[string]uint64{egress.DroppedTooOld: 5}}}, after(9002))
	if counts[dropID{"lts", egress.DroppedTooOld}] != (dropCount{}) || counts[dropID{"new", egress.DroppedTooOld}].samples != 5 {
		t.Errorf("a new destination: %+v, want 5 samples", counts)
	}
}

// All nodes have the same log, so a full log on several nodes is reported as one problem.
func TestDiskShortOnSeveralNodes(t *testing.T) {
	short := func(node, effect string) api.Problem {
		return api.Problem{Kind: api.KindDiskShort, Cause: causeLog, Subject: node, Effect: effect, Text: diskShortText(effect, node)}
	}
	got := mergeDiskShort([]api.Problem{short("n2", api.WritesRejected), {Kind: "node_down", Subject: "n2"}, short("n3", api.DataAtRisk), short("n1", api.WritesRejected)})
	both := short("n1", api.WritesRejected)
	both.Text = "The log of n1 and n2 is full: writes are rejected"
	if want := []api.Problem{{Kind: "node_down", Subject: "n2"}, short("n3", api.DataAtRisk), both}; !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// A node that knows no leader names the nodes that do not answer.
func TestProblemNamesUnreachableNodes(t *testing.T) {
	l := healthy()
	l.down(1)
	l.down(2)
	p := l.findProblems(leaderlessProblems)
	if len(p) != 1 || p[0].Severity != api.Critical || p[0].Text != "n1 rejects writes: 1 of 3 nodes is left, which is not a majority; n2 and n3 are not responding" {
		t.Errorf("%+v", p)
	}
	if want := "stop n1 and run there: `highlander cluster recover --config.file /etc/h.yml --storage.path ./data`"; !strings.HasSuffix(p[0].Action, want) {
		t.Errorf("%s, want %s", p[0].Action, want)
	}
	l.Certificates = []config.Certificate{{Usage: "cluster", Ends: l.Now}}
	if p = l.findProblems(leaderlessProblems); len(p) != 1 || p[0].Text != "n1 rejects writes: its certificate has expired, and no node accepts it" || strings.Contains(p[0].Action, "recover") {
		t.Errorf("%+v", p)
	}
	l.Members[1].Refusal = "node n2 belongs to another cluster"
	if p = l.findProblems(leaderlessProblems); len(p) != 1 || !strings.Contains(p[0].Text, "n2 refuses it: node n2 belongs") || strings.Contains(p[0].Action, "cluster recover") {
		t.Errorf("%+v", p)
	}
	l = healthy()
	l.Members, l.Leaderless = nil, errors.New("this node does not belong to a cluster yet")
	if p = l.findProblems(leaderlessProblems); len(p) != 1 || !strings.Contains(p[0].Action, "Start all nodes of cluster.join") {
		t.Errorf("%+v", p)
	}
	l = healthy()
	l.Leaderless = errors.New("no leader is known")
	if p = l.findProblems(leaderlessProblems); len(p) != 1 || p[0].Text != "n1 rejects writes: no leader is known" {
		t.Errorf("%+v", p)
	}
}

// Names in suggested commands come from sources and may have any characters. Each name is quoted as one word for the shell.
func TestCommandsAreQuoted(t *testing.T) {
	id := fsm.GroupID{Tenant: "a b", Name: "$(reboot)"}
	if got, want := sourceCommand("forget", id, "it's"), "`highlander source forget --tenant 'a b' '$(reboot)' 'it'\\''s'`"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
