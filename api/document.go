// Package api has the data that a node and its clients exchange: the status document, problems, and the arguments,
// results and errors of admin commands. The command line shares it with the server.
//
// See GLOSSARY.md for the terms.
package api

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
)

// Document is the status of the cluster as one node sees it: the answer to `GET /api/v1/status`, and the output of `highlander status
// --output json`. Only the leader knows some of these facts. If it cannot be asked, the document is marked stale.
type Document struct {
	Problems     []Problem           `json:"problems"`
	Node         NodeStatus          `json:"node"`
	Cluster      ClusterStatus       `json:"cluster"`
	Groups       []GroupStatus       `json:"groups"`
	Destinations []DestinationStatus `json:"destinations"`
	Storage      StorageStatus       `json:"storage"`
	Gaps         *GapSummary         `json:"gaps,omitempty"` // absent until the node has the replicated state
	// Verifications has the destinations for which verify has run, or is scheduled.
	Verifications []Verification `json:"verifications,omitempty"`
	// GroupsLeftOut counts the groups that are omitted from Groups because there are too many.
	GroupsLeftOut int `json:"groups_left_out,omitempty"`
	// Stale is true if this node could not reach the leader, or if the leader cannot confirm that it still leads. In
	// that case it is unknown which sources are silent and what state the destinations are in. The counters are this
	// node's own, and may be out of date.
	Stale bool `json:"stale"`
}

// HasReplicatedState reports whether the node knows the groups and destinations. A node that has started, but has found
// no leader, does not know them yet.
func (d *Document) HasReplicatedState() bool {
	return !d.Stale || len(d.Groups)+len(d.Destinations) > 0
}

// Summary answers in one line what an operator asks first: is something wrong, and is anything lost? The line has the
// number of problems, whether writes are accepted, and the worst that is known about the data. An example is "No
// problems. Writes are accepted, no gaps since Jan 2".
func (d *Document) Summary() string {
	effects := map[string]bool{}
	for _, p := range d.Problems {
		effects[p.Effect] = true
	}
	if d.Stale && !effects[WritesRejected] { // its list of problems is old too
		return "No leader is responding: it is not known whether writes are accepted."
	}
	writes, data := "Writes are accepted", "gaps are not recorded yet"
	if effects[WritesRejected] {
		writes = "Writes are rejected"
	}
	switch {
	case effects[DataLost]:
		data = "data is lost"
	case effects[DataAtRisk]:
		data = "data is at risk"
	case effects[WritesRejected]:
		data = SourcesKeep
	case slices.ContainsFunc(d.Problems, func(p Problem) bool { return p.losesSamples() }):
		data = "but some samples are lost"
	case d.Gaps != nil:
		gaps := *d.Gaps // a new site can be silent without a gap
		gaps.SilentGroups = max(gaps.SilentGroups, d.countGroups(func(g *GroupStatus) bool { return g.Silent }))
		data = gaps.clause() + d.describeDeadLetters()
	}
	count := "No problems"
	if len(d.Problems) > 0 {
		count = humanize.Count(len(d.MergedProblems()), "problem")
	} else if d.Gaps != nil && d.Gaps.Recent > 0 {
		count += " now"
	}
	if sites := d.TroubledSitesText(); sites != "" && len(d.Problems) > 0 {
		count += ", and " + sites
	} else if sites != "" {
		count = sites
	}
	return fmt.Sprintf("%s. %s, %s.", count, writes, data)
}

// Notes describes what may be a mistake but is not reported as a problem: a destination whose rules drop all samples.
// Such a destination may be meant for a rare metric. It also explains a recent handover of the leadership.
func (d *Document) Notes(now time.Time) (notes []string) {
	if note := d.Cluster.HandoverNote(); note != "" {
		notes = append(notes, note)
	}
	for i := range d.Destinations {
		if to := &d.Destinations[i]; !to.AllFilteredSince.IsZero() {
			notes = append(notes, fmt.Sprintf("%s has received no samples for %s: its write_relabel_configs drop all of them. "+
				"If that is not intended, correct the rules and reload.", to.Name, humanize.Duration(now.Sub(to.AllFilteredSince))))
		}
	}
	return notes
}

// describeDeadLetters returns the clause that ends the summary while refused samples wait for an operator. Dead letters
// do not count as a gap.
func (d *Document) describeDeadLetters() string {
	var letters uint64
	for i := range d.Destinations {
		letters += d.Destinations[i].Samples.DeadLetter
	}
	if letters == 0 {
		return ""
	}
	conjunction := "but"
	if d.Gaps.Recent+d.Gaps.SilentGroups > 0 {
		conjunction = "and"
	}
	return fmt.Sprintf(", %s %s %s refused", conjunction, humanize.Count(letters, "sample"), humanize.VerbForm(int(min(letters, 2)), "was", "were"))
}

// IsFiltered reports whether a drop reason means that the configuration excludes the samples from a destination. Such
// samples do not count as lost.
func IsFiltered(reason string) bool { return reason == "relabel" || reason == "disabled" }

// NodeStatus describes the node that answers.
type NodeStatus struct {
	ID         string `json:"id"`
	UUID       string `json:"uuid"`
	Role       string `json:"role"` // leader, follower, candidate
	Version    string `json:"version"`
	ConfigHash string `json:"config_hash"`
}

// ClusterStatus has the members of the cluster, as this node knows them.
type ClusterStatus struct {
	UUID         string         `json:"uuid"`
	Leader       string         `json:"leader"`
	Term         uint64         `json:"term"`
	FeatureLevel uint64         `json:"feature_level"`
	Nodes        []MemberStatus `json:"nodes"`
	Handovers    []Handover     `json:"handovers,omitempty"` // of the last hour, oldest first
}

// lagEntries is how many entries a node may be behind before it counts as lagging. The margin is needed because the
// nodes are not polled at the same moment.
const lagEntries = 1000

// HasLaggingNode reports whether a reachable node is far behind another node in the log. Log indexes are worth showing
// only in that case.
func (c ClusterStatus) HasLaggingNode() bool {
	newest := uint64(0)
	for _, n := range c.Nodes {
		newest = max(newest, n.AppliedIndex)
	}
	return slices.ContainsFunc(c.Nodes, func(n MemberStatus) bool { return n.Reachable && newest-n.AppliedIndex > lagEntries })
}

// MemberStatus is one member of the cluster.
type MemberStatus struct {
	ID           string `json:"id"`
	UUID         string `json:"uuid"`
	Address      string `json:"address"`
	Voter        bool   `json:"voter"`
	Reachable    bool   `json:"reachable"`
	AppliedIndex uint64 `json:"applied_index"`
	Version      string `json:"version"`
	ConfigHash   string `json:"config_hash"`
	FreeBytes    int64  `json:"free_bytes"`
	Full         bool   `json:"full"`

	Lag       *MemberLag `json:"lag,omitempty"` // absent unless the node is behind
	WhyNoVote string     `json:"why_no_vote,omitempty"`
	Witness   bool       `json:"witness,omitempty"`
}

// GroupStatus is one group with its sources and counters.
type GroupStatus struct {
	Tenant         string          `json:"tenant"`
	Name           string          `json:"name"`
	Current        string          `json:"current"`
	Epoch          uint64          `json:"epoch"`
	Since          time.Time       `json:"since,omitzero"`
	Pinned         string          `json:"pinned"`
	Promoted       string          `json:"promoted"`
	NewestSampleAt time.Time       `json:"newest_sample_at,omitzero"` // timestamp of the current source's newest sample
	Sources        []SourceStatus  `json:"sources"`
	Samples        GroupSamples    `json:"samples"`
	Standby        StandbyRequests `json:"standby"`
	Switchovers    []Switchover    `json:"switchovers"`
	// MissedScrapes counts the scrapes of targets that no source had, since the last restart of all nodes.
	MissedScrapes uint64    `json:"missed_scrapes,omitzero"`
	LastMissedAt  time.Time `json:"last_missed_at,omitzero"`
	// AcceptedPerSecond is the rate of accepted samples over about five minutes.
	AcceptedPerSecond float64        `json:"accepted_per_second,omitzero"`
	StandbySamples    StandbySamples `json:"standby_samples"`
	Throughput        Throughput     `json:"throughput"`
	OwnTargets        []OwnTarget    `json:"own_targets,omitempty"`
	SlowestJob        SlowestJob     `json:"slowest_job,omitzero"`
	// Site is true if the current source is another highlander.
	Site bool `json:"site,omitempty"`
	// Silent is true if the group sent samples regularly, and has stopped. Unless it is a site, that lasts at most a day.
	Silent bool `json:"silent,omitempty"`
	// OngoingGap is true if the group is one of GapSummary.SilentGroups. That begins some minutes before a site is Silent.
	OngoingGap bool `json:"ongoing_gap,omitempty"`
	// ForgottenSamples is the part of Samples.Received that came from sources which are no longer listed.
	ForgottenSamples uint64 `json:"forgotten_samples,omitzero"`
	// Report is absent unless the group is a site that has reported its state.
	Report *SiteReport `json:"report,omitempty"`
}

// SlowestJob is the job of a group with the longest scrape interval. It is known only for groups that get fills.
type SlowestJob struct {
	Name            string  `json:"name"`
	IntervalSeconds float64 `json:"interval_seconds"`
}

// SourceStatus is one source of a group. Times are absent if this node does not know them.
type SourceStatus struct {
	Name              string         `json:"name"`
	Weight            uint64         `json:"weight"`
	State             string         `json:"state"` // current, standby, silent
	FirstRequestAt    time.Time      `json:"first_request_at,omitzero"`
	LastRequestAt     time.Time      `json:"last_request_at,omitzero"`
	IntervalSeconds   float64        `json:"interval_seconds,omitzero"` // usual time between two requests of the source
	NewestSampleAt    time.Time      `json:"newest_sample_at,omitzero"`
	ClockAheadSeconds float64        `json:"clock_ahead_seconds,omitzero"`
	Coverage          float64        `json:"coverage"`
	Received          uint64         `json:"received"`
	Filled            uint64         `json:"filled"`                    // samples that were stored because the current source had none there
	StandbyRequests   uint64         `json:"standby_requests,omitzero"` // requests that it has sent as a standby
	Lacks             *LackedTargets `json:"lacks,omitempty"`
	Paths             []PathStatus   `json:"paths,omitempty"`
	// Sender is the program that sent the last request, such as Prometheus or highlander, or "other" for an unknown one.
	Sender string `json:"sender,omitempty"`
}

// LackedTargets are targets that another source of the group scrapes, and this one does not.
type LackedTargets struct {
	Targets int      `json:"targets"`
	Jobs    []string `json:"jobs"` // the first few of their jobs, sorted by name
}

// GroupSamples are the sample counters of a group. They add up: received = accepted + deduplicated + duplicate + the
// sum of rejected.
type GroupSamples struct {
	Received     uint64            `json:"received"`
	Accepted     uint64            `json:"accepted"`
	Deduplicated uint64            `json:"deduplicated"`
	Duplicate    uint64            `json:"duplicate"`
	Rejected     map[string]uint64 `json:"rejected"`
}

// Balanced reports whether Received is the sum of all other counters.
func (s GroupSamples) Balanced() bool { return (*fsm.SampleCounters)(&s).Balanced() }

// StandbyRequests counts the requests of a group's standbys. The counters add up: requests = buffered + discarded +
// backfilled.
type StandbyRequests struct {
	Requests      uint64 `json:"requests"`
	Buffered      int64  `json:"buffered"`
	Discarded     uint64 `json:"discarded"`
	Backfilled    uint64 `json:"backfilled"`
	BufferedBytes int64  `json:"buffered_bytes"`
}

// Switchover is one change of a group's current source.
type Switchover struct {
	At                time.Time `json:"at"`
	Epoch             uint64    `json:"epoch"`
	From              string    `json:"from"`
	To                string    `json:"to"`
	FromPath          string    `json:"from_path,omitempty"`
	ToPath            string    `json:"to_path,omitempty"`
	Reason            string    `json:"reason"`
	BoundaryAt        time.Time `json:"boundary_at,omitzero"` // timestamp of the newest sample that the old source had delivered
	Backfilled        uint64    `json:"backfilled"`           // samples of the standby buffer that were written to the log
	Deduplicated      uint64    `json:"deduplicated"`         // samples that were left out, because the old source had delivered them
	LargestGapSeconds float64   `json:"largest_gap_seconds"`
	// MissingSeconds is the longest period that is still missing in a group's gap next to the switchover.
	// LargestGapSeconds does not include such a gap if the standby buffer had samples from before it. GapID is absent
	// until the gap is listed.
	GapID          uint64  `json:"gap_id,omitzero"`
	MissingSeconds float64 `json:"missing_seconds,omitzero"`
}

// GapText returns the suffix to print after MissingSeconds, the time that is missing around the switchover. It names
// the gap, or says "so far" while the gap is provisional and may still change.
func (s *Switchover) GapText() string {
	if s.GapID == 0 {
		return " (so far)"
	}
	return fmt.Sprintf(" (gap %d)", s.GapID)
}

// DestinationStatus is one destination with its cursor and counters.
type DestinationStatus struct {
	Name    string    `json:"name"`
	URL     string    `json:"url"`
	State   string    `json:"state"`          // up, retrying, blocked, paused
	Since   time.Time `json:"since,omitzero"` // when State or the cause of Error began; absent if the leader cannot be asked
	Cursor  uint64    `json:"cursor"`
	Error   string    `json:"error"`
	Backlog Backlog   `json:"backlog"`
	// BytesPerSecond is the recent speed of delivery to the destination; absent if that is not known.
	BytesPerSecond int64 `json:"bytes_per_second,omitzero"`
	// DeliveredPerSecond is the rate of delivered samples over about a minute.
	DeliveredPerSecond float64 `json:"delivered_per_second,omitzero"`
	// DeadlineSeconds is how long samples wait on purpose, for batch_send_deadline.
	DeadlineSeconds float64 `json:"deadline_seconds,omitzero"`
	// TooOldIn counts from now, and assumes that nothing more is delivered.
	TooOldIn TooOldIn `json:"too_old_in_seconds,omitzero"`
	Link
	Samples DestinationSamples `json:"samples"`
	Held    *HeldSamples       `json:"held,omitempty"`
	Replay  *ReplayStatus      `json:"replay,omitempty"`
	// Overtaken is absent unless new samples have overtaken a part of the backlog.
	Overtaken *Overtaken `json:"overtaken,omitempty"`
	// InOrderBecause is the reason why newest_first currently has no effect.
	InOrderBecause string `json:"in_order_because,omitempty"`
	// MovedTo has the destinations that have taken over series which are still waiting in this backlog.
	MovedTo []string `json:"moved_to,omitempty"`
	// NotTried is true until the leader has seen the outcome of a request. State is then up only because nothing has
	// failed.
	NotTried bool `json:"not_tried,omitempty"`
	// AllFilteredSince is set if write_relabel_configs have dropped every sample since then, for two minutes or more.
	AllFilteredSince time.Time `json:"all_filtered_since,omitzero"`
	// LastDrops has, for each drop reason, the storage's last response that caused samples to be dropped.
	LastDrops map[string]LastDrop `json:"last_drops,omitempty"`
}

// LastDrop is a storage's response that caused samples to be dropped.
type LastDrop struct {
	Answer string    `json:"answer"`
	At     time.Time `json:"at"`
}

// StateText returns the state of a destination for display. It returns "up" only if the leader is reachable and has
// seen a request succeed, because State is also up while nothing has been tried.
func (d *Document) StateText(to DestinationStatus) string {
	switch {
	case to.State != "up":
		return to.State
	case d.Stale:
		return "unknown"
	case to.NotTried && to.Samples.Delivered > 0: // after a change of leader, or of the URL
		return "not tried again yet"
	case to.NotTried:
		return "not tried yet"
	}
	return to.State
}

// Backlog counts the samples that a destination does not have yet.
type Backlog struct {
	Entries       uint64  `json:"entries"`
	Samples       uint64  `json:"samples"`
	Bytes         uint64  `json:"bytes"`
	OldestSeconds float64 `json:"oldest_seconds"`
	// OldestSampleAt is the timestamp of the oldest sample in the next batch to send. It is absent if no batch is
	// waiting.
	OldestSampleAt time.Time `json:"oldest_sample_at,omitzero"`
}

// DestinationSamples are the sample counters of a destination. They always add up: accepted = delivered +
// backlog.samples + dead_letter + the sum of dropped.
type DestinationSamples struct {
	Accepted   uint64            `json:"accepted"`
	Delivered  uint64            `json:"delivered"`
	DeadLetter uint64            `json:"dead_letter"`
	Dropped    map[string]uint64 `json:"dropped"`
	Replayed   uint64            `json:"replayed,omitempty"` // the part of Accepted that replays have added
}

// StorageStatus describes the log and the disk of the node that answers.
type StorageStatus struct {
	FirstIndex uint64 `json:"first_index"`
	LastIndex  uint64 `json:"last_index"`
	WALBytes   int64  `json:"wal_bytes"`
	MaxBytes   int64  `json:"max_bytes"`
	FreeBytes  int64  `json:"free_bytes"`
	Full       bool   `json:"full"`
	// TimeToFullSeconds is absent while the backlog does not grow.
	TimeToFullSeconds *float64 `json:"time_to_full_seconds,omitempty"`
	// OutageCoveredSeconds is how long all destinations may be down from now on, until the node with the least room is
	// full. It is absent while no samples arrive, and just after this node's start.
	OutageCoveredSeconds *float64 `json:"outage_covered_seconds,omitempty"`
	// OutageLimit is absent unless the max_backlog_bytes of a destination decides OutageCoveredSeconds.
	OutageLimit *OutageLimit `json:"outage_limit,omitempty"`
}

// OutageLimit names the destination whose max_backlog_bytes an outage reaches first.
type OutageLimit struct {
	Destination string  `json:"destination"`
	DropsOldest bool    `json:"drops_oldest"` // otherwise all writes are rejected at that limit
	DiskSeconds float64 `json:"disk_seconds"` // the outage that the disk alone covers
}

// DeadLetter is one dead letter in the answers to `dead-letter list` and `dead-letter show`. Only the latter has Series.
type DeadLetter struct {
	ID          string         `json:"id"`
	Destination string         `json:"destination"`
	Tenant      string         `json:"tenant"`
	Group       string         `json:"group"`
	Source      string         `json:"source"`
	Index       uint64         `json:"index"`
	At          time.Time      `json:"at"`
	Samples     uint64         `json:"samples"`
	Bytes       int            `json:"bytes"`
	Status      int            `json:"status"`
	Answer      string         `json:"answer"`
	Retrying    bool           `json:"retrying"`
	Series      []LetterSeries `json:"series,omitempty"`
}

// LetterSeries is one series of a dead letter.
type LetterSeries struct {
	Labels     map[string]string `json:"labels"`
	Samples    int               `json:"samples"`
	Histograms int               `json:"histograms"`
	OldestMS   int64             `json:"oldest_ms"`
	NewestMS   int64             `json:"newest_ms"`
}

// SilentAfter is how long a source must send nothing to count as silent. For a source that sends infrequently, twice
// its usual interval applies if that is longer.
const SilentAfter = time.Minute

// IsSilent reports whether a source has sent nothing for much longer than usual.
func (s *SourceStatus) IsSilent(now time.Time) bool {
	return now.Sub(s.LastRequestAt) >= max(SilentAfter, time.Duration(2*s.IntervalSeconds*float64(time.Second)))
}

// SendingSources returns the names of the sources that are not silent.
func (g *GroupStatus) SendingSources(now time.Time) (names []string) {
	for i := range g.Sources {
		if !g.Sources[i].IsSilent(now) {
			names = append(names, g.Sources[i].Name)
		}
	}
	return names
}

// ID returns the tenant and the name of the group.
func (g *GroupStatus) ID() fsm.GroupID { return fsm.GroupID{Tenant: g.Tenant, Name: g.Name} }

// FiniteOrNil returns a pointer to seconds, or nil for infinity, which JSON cannot represent.
func FiniteOrNil(seconds float64) *float64 {
	if math.IsInf(seconds, 0) {
		return nil
	}
	return &seconds
}
