package status

import (
	"cmp"
	"math"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/version"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/server/listener"
	"github.com/highlander-io/highlander/server/problems"
)

// collector makes this package's metrics at each scrape, from the same facts as the status. A metric whose name begins with source_, group_
// or destination_ is replicated, and equal on all nodes: read it with `max without(instance)`.
type collector struct {
	reporter *Reporter
	web      *listener.Port
}

// NewCollector returns the collector of a node's metrics. web is the web port of the node.
func NewCollector(reporter *Reporter, web *listener.Port) prometheus.Collector {
	return collector{reporter, web}
}

// Describe sends nothing: which metrics there are depends on the sources and destinations.
func (collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	s, m := c.reporter, scrape{out: out, descs: map[string]*prometheus.Desc{}}
	groups, left := s.deps.State.LargestGroups(shownBytesMax)
	m.gauge("groups_left_out", "Groups omitted from the metrics and the status because there are too many.", float64(left))
	for i := range groups {
		m.sendGroup(&groups[i], s.SourceStatus(groups[i]))
	}
	facts := s.Unattended()
	for _, d := range facts.Destinations {
		m.sendDestination(&d)
	}
	m.sendGaps(facts.Gaps(), facts.Now)
	m.sendVerifications(facts)
	m.sendProblems(s.problems.Shown())
	if s.deps.Node.HasLeadersView() { // only the leader knows which nodes are reachable
		m.sendSilences(s.view.Load().groups)
		m.sendSiteReports(s.view.Load().observed, facts.Now)
		members := problems.CountMembers(s.deps.Node.Nodes())
		for name, answers := range members.Answers {
			m.withLabel("node", name).gauge("cluster_node_reachable", "Whether a node of the cluster responds to the leader.", oneIf(answers))
		}
		m.gauge("cluster_failures_tolerated", "Nodes that may still fail before writes stop.", float64(members.FailuresTolerated()))
	}
	if own := s.deps.Identity(); own.IsWitness() || cluster.HasWitness(s.deps.Node.Nodes()) {
		m.gauge("node_witness", "Whether this node is a witness. Absent in a cluster without one.", oneIf(own.IsWitness()))
	}
	m.withLabel("hash", s.configHash()).gauge("config_info", "A metric with a constant 1, labeled by the hash of the configuration, excluding node-specific settings.", 1)
	m.gauge("config_last_reload_successful", "Whether the last reload of the configuration succeeded.", oneIf(s.deps.Reloads.Failed() == nil))
	m.gauge("config_last_reload_success_timestamp_seconds", "When the configuration was last loaded successfully.", float64(s.deps.Reloads.SucceededAt().UnixNano())/1e9)
	for _, certificate := range s.deps.Config().Certificates() {
		m.withLabel("usage", certificate.Usage).gauge("certificate_expiry_timestamp_seconds", "When a certificate of this node expires, by its usage.", float64(certificate.Ends.Unix()))
	}
	room := s.deps.Storage.State()
	m.gauge("storage_full", "Whether this node's storage is at its limit.", oneIf(room.Full != ""))
	m.gauge("storage_time_to_full_seconds", "Seconds until this node's storage is full, or a backlog reaches its max_backlog_bytes, at the present growth; +Inf if it does not grow.", room.TimeToNearestLimit())
	m.gauge("storage_outage_covered_seconds", "Seconds that the destinations may be down from now on, until the log of a node is full "+
		"or a backlog reaches its max_backlog_bytes; "+
		"NaN while no samples arrive, and just after the start.", *cmp.Or(s.flow.Load().cover, new(math.NaN())))
	m.gauge("storage_free_bytes", "Bytes free on the disk of the data directory.", float64(room.FreeBytes))
	m.gauge("storage_max_bytes", "Size limit of this node's log: storage.max_bytes.", float64(s.deps.Config().Storage.MaxBytes))
	open, refused := c.web.Connections()
	m.gauge("web_connections", "Open connections on the web port.", float64(open))
	m.counter("web_connections_refused_total", "Connections that the web port closed because it had too many.", refused)
	m.withLabel("version", s.deps.Version).withLabel("revision", version.GetRevision()).withLabel("branch", version.Branch).withLabel("date", version.BuildDate).
		withLabel("goversion", runtime.Version()).withLabel("goos", runtime.GOOS).withLabel("goarch", runtime.GOARCH).
		gauge("build_info", "A metric with a constant 1, labeled by version, revision, branch, Go version and platform of this build.", 1)
}

// sendGroup sends the metrics of a group and its sources. The paths of a server are added up under the server's name.
func (m scrape) sendGroup(g *fsm.Group, sources []api.SourceStatus) {
	group := m.withLabel("tenant", g.ID.Tenant).withLabel("group", g.ID.Name)
	group.counter("group_samples_accepted_total", "Samples that were accepted for delivery.", g.Samples.Accepted)
	group.counter("group_samples_deduplicated_total", "Samples of a new current source that the previous one had already delivered, and samples omitted because of fills.", g.Samples.Deduplicated)
	group.counter("group_samples_duplicate_total", "Samples in repeated requests that had already been accepted.", g.Samples.Duplicate)
	for reason, count := range g.Samples.Rejected {
		group.withLabel("reason", reason).counter("group_samples_rejected_total", "Samples that were rejected permanently.", count)
	}
	for reason, count := range g.Switchovers {
		group.withLabel("reason", reason).counter("group_switchovers_total", "Switchovers of a group.", count)
	}
	group.gauge("group_standby_requests_buffered", "Requests of standbys that are buffered for a switchover.", float64(g.Standby.Buffered))
	group.counter("group_standby_requests_discarded_total", "Buffered requests of standbys that were not needed: the current source had delivered the same data.", g.Standby.Discarded)
	group.counter("group_standby_requests_backfilled_total", "Requests of standbys that a switchover has written to the log.", g.Standby.Backfilled)
	group.sendStandbySamples(g)

	sendReceived := func(source string, samples, standbyRequests uint64) {
		of := group.withLabel("source", source)
		of.counter("source_samples_received_total", "Samples that a source has sent while it was current, or that were stored as its fills, "+
			"backfills or late batches. For a standby, watch highlander_group_standby_requests_total.", samples)
		of.counter("group_standby_requests_total", "Requests of standby sources.", standbyRequests)
	}
	rest, restStandby := g.Samples.Received, g.Standby.Requests
	for _, source := range countsByServer(g) {
		if source.Name != "" {
			sendReceived(source.Name, source.Received, source.Standby.Requests)
			rest, restStandby = rest-source.Received, restStandby-source.Standby.Requests
		}
	}
	// The samples of forgotten sources are counted under an empty name: otherwise the counters would not add up.
	if rest > 0 || restStandby > 0 {
		sendReceived("", rest, restStandby)
	}
	for _, source := range sources {
		of := group.withLabel("source", source.Name)
		of.counter("source_samples_filled_total", "Samples of a standby that were accepted because the current source had missed them.", source.Filled)
		of.gauge("source_current", "Whether the source is its group's current one.", oneIf(source.Name == fsm.ServerOf(g.Current)))
		of.gauge("source_newest_sample_timestamp_seconds", "Timestamp of the newest sample of a source.", unixSeconds(source.NewestSampleAt))
		of.gauge("source_last_request_timestamp_seconds", "When a source sent its last request; 0 if that is not known.", unixSeconds(source.LastRequestAt))
		of.gauge("source_coverage_ratio", "Ratio of a source's sample rate to the current source's; 0 if not known.", source.Coverage)
	}
}

// sendDestination sends the metrics of one destination: what became of its samples, its backlog, and its state.
func (m scrape) sendDestination(d *api.DestinationStatus) {
	of := m.withLabel("destination", d.Name)
	of.counter("destination_samples_accepted_total", "Samples accepted since the destination was registered.", d.Samples.Accepted)
	of.counter("destination_samples_delivered_total", "Samples that the destination has accepted.", d.Samples.Delivered)
	for reason, count := range d.Samples.Dropped {
		of.withLabel("reason", reason).counter("destination_samples_dropped_total", "Samples that were dropped.", count)
	}
	of.counter("destination_samples_replayed_total", "Samples that replays have put into the backlog again; they count as accepted again.", d.Samples.Replayed)
	held := uint64(0)
	if d.Held != nil {
		held = d.Held.Samples
	}
	of.gauge("destination_held_samples", "Samples that the destination refused as too old, and that the log keeps for a replay.", float64(held))
	of.gauge("destination_backlog_samples", "Accepted samples that the destination does not have yet.", float64(d.Backlog.Samples))
	of.gauge("destination_backlog_bytes", "Bytes of the log that the destination does not have yet.", float64(d.Backlog.Bytes))
	of.gauge("destination_backlog_age_seconds", "Age of the oldest batch that the destination does not have yet.", d.Backlog.OldestSeconds)
	of.gauge("destination_lag_seconds", "How far the destination is behind: the age of its backlog beyond batch_send_deadline.",
		d.LagSeconds())
	of.sendTooOld("destination_time_to_too_old_seconds", "Seconds for which the oldest samples can still wait, "+
		"by the configured limit: sample_age_limit, or out_of_order_time_window if other senders write to the same tenant.", d.TooOldIn)
	of.gauge("destination_paused", "Whether an operator has paused the destination.", oneIf(d.State == "paused"))
	of.gauge("destination_dead_letter_samples", "Samples that the destination refused permanently and that are kept.", float64(d.Samples.DeadLetter))
	of.gauge("destination_failing", "Whether the destination is down or blocked.", oneIf(egress.IsFailure(d.State)))
	of.gauge("destination_blocked", "Whether the destination refuses all writes until an operator changes something.", oneIf(d.State == "blocked"))
}

// sendTooOld sends a gauge for each limit on the age of samples that is configured.
func (m scrape) sendTooOld(name, help string, left api.TooOldIn) {
	if left.Window != nil {
		m.withLabel("limit", "out_of_order_time_window").gauge(name, help, float64(*left.Window))
	}
	if left.AgeLimit != nil {
		m.withLabel("limit", "sample_age_limit").gauge(name, help, float64(*left.AgeLimit))
	}
}

// sendProblems sends the number of current problems by kind and severity. Every combination is sent, with 0 if there is
// no such problem, so that the series always exist.
func (m scrape) sendProblems(list []api.Problem) {
	type class struct{ kind, severity string }
	counts := map[class]int{}
	for _, kind := range problems.Kinds() {
		counts[class{kind, api.Critical}], counts[class{kind, api.Warning}] = 0, 0
	}
	for _, p := range list {
		counts[class{p.Kind, p.Severity}]++
	}
	m.sendProblemSubjects(list)
	for c, n := range counts {
		m.withLabel("kind", c.kind).withLabel("severity", c.severity).gauge("problem", "Current problems, by kind and severity. highlander status shows what to do.", float64(n))
	}
}

// sendProblemSubjects sends what the first few problems of each kind are about, for the text of their alert.
func (m scrape) sendProblemSubjects(list []api.Problem) {
	const subjectsMax = 5
	sent := map[string][]string{}
	for _, p := range list {
		subject := strings.ToValidUTF8(p.Subject, "?")
		if subject == "" || len(sent[p.Kind]) == subjectsMax || slices.Contains(sent[p.Kind], subject) {
			continue
		}
		sent[p.Kind] = append(sent[p.Kind], subject)
		m.withLabel("kind", p.Kind).withLabel("severity", p.Severity).withLabel("subject", subject).gauge("problem_info",
			"A constant 1 for the node, group or destination that a problem is about; at most five for each kind.", 1)
	}
}

// scrape sends the metrics of one scrape. They get the labels that were added with withLabel.
type scrape struct {
	out           chan<- prometheus.Metric
	names, values []string                    // names and values of the labels
	descs         map[string]*prometheus.Desc // by metric name; kept, because making a Desc takes longer than making a metric
}

// withLabel returns a copy of m that adds one more label to every metric that it sends.
func (m scrape) withLabel(label, value string) scrape {
	m.names, m.values = append(slices.Clip(m.names), label), append(slices.Clip(m.values), value)
	return m
}

func (m scrape) gauge(name, help string, value float64) {
	m.send(prometheus.GaugeValue, name, help, value)
}

func (m scrape) counter(name, help string, value uint64) {
	m.send(prometheus.CounterValue, name, help, float64(value))
}

// send sends one metric to the Prometheus registry, with the prefix highlander_ and the labels of m. The descriptor is
// cached by name, so a name must always be sent with the same label names.
func (m scrape) send(kind prometheus.ValueType, name, help string, value float64) {
	if m.descs[name] == nil {
		m.descs[name] = prometheus.NewDesc("highlander_"+name, help, m.names, nil)
	}
	m.out <- prometheus.MustNewConstMetric(m.descs[name], kind, value, m.values...)
}

// unixSeconds returns a time as Prometheus writes it, in seconds since 1970; 0 for the zero time.
func unixSeconds(at time.Time) float64 {
	if at.IsZero() {
		return 0
	}
	return float64(at.UnixMilli()) / 1000
}

func oneIf(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}
