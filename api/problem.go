package api

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/internal/humanize"
)

// Problem is something that an operator should know now. Status, page, log and the metric highlander_problem show one list of them, which
// is the same on every node:
//
//	nodeProblems, on every node ─▶ leader: with clusterProblems, one list ─▶ every node shows it
//	           (cluster.Info)                                      (its status)
//
// A node that knows no leader shows its own problems, and the problem no_majority.
type Problem struct {
	Kind     string    `json:"kind"`
	Severity string    `json:"severity"` // Critical if Effect is set, else Warning
	Since    time.Time `json:"since"`
	Text     string    `json:"text"`
	Action   string    `json:"action"`
	// Detail has the figures, which change while the problem lasts.
	Detail string `json:"detail,omitempty"`
	// Subject is the node, destination or source that the problem is about. Text may change while a problem lasts; its kind and its subject
	// do not.
	Subject string `json:"subject,omitempty"`
	// Effect says why a problem is critical. It is empty for a warning.
	Effect string `json:"effect,omitempty"`
	// Reason tells apart the causes that a problem can have one after the other. Each of them has its own Since.
	Reason string `json:"reason,omitempty"`
	// Retried is set for rejected requests whose sender keeps its samples.
	Retried bool `json:"retried,omitempty"`
	// Cause is equal for the problems of one kind that may be shown as one, and has no other meaning. A problem without
	// a cause is never merged. Nodes up to 1.12.0 neither set it nor pass it on.
	Cause string `json:"cause,omitempty"`
	// ActionPerSubject is set if Action has a command for this subject only, which must be repeated for the others.
	ActionPerSubject bool `json:"action_per_subject,omitempty"`
}

// Severities of a problem.
const (
	Critical = "critical" // writes are rejected, or data is lost or soon will be
	Warning  = "warning"
)

// Effects of critical problems.
const (
	WritesRejected = "writes_rejected"
	DataLost       = "data_lost"
	DataAtRisk     = "data_at_risk" // data will soon be lost
)

// These problem kinds have constants because other code treats them specially.
const (
	KindDiskShort         = "disk_short"
	KindDestinationBehind = "destination_behind"
	KindDestinationGap    = "destination_gap"
	KindNoMajority        = "no_majority"
	KindWithoutStandby    = "group_without_standby"
)

// ReasonSingleRequest is the Reason of requests_rejected after only one request, which does not prove a loss.
const ReasonSingleRequest = "single_request"

// About is the set of things that the subject of a problem can name.
type About uint8

// The subject of a problem about a group or a destination may continue with a slash, and a source or a tenant.
const (
	AboutNode About = 1 << iota // or the cluster
	AboutGroup
	AboutDestination
)

// Traits are the properties of a kind of problem. They are zero for a kind that only another version knows.
type Traits struct {
	Phrase string // stands for a site's problem at the centre, which does not get its text
	About  About
	// Urgency ranks the warnings that lead to data loss if they persist. The highest comes first.
	Urgency      int
	LosesSamples bool // even as a warning, unless the problem is Retried or about a single request
	// Ended is the format of the log message for a problem that ends because its node or destination works again. If it
	// ends for another reason, such as the removal of the node, the log repeats the problem's text.
	Ended string
	// FoundAfter is how long a new leader must watch requests to find the problem, with the default settings. Until then
	// it keeps the previous leader's problem.
	FoundAfter time.Duration
}

// Traits returns the traits of the problem's kind.
func (p *Problem) Traits() Traits { return traitsByKind[p.Kind] }

func (p *Problem) losesSamples() bool {
	return p.Traits().LosesSamples && !p.Retried && p.Reason != ReasonSingleRequest
}

// IsAbout reports whether the problem's subject can name such a thing.
func (p *Problem) IsAbout(thing About) bool { return p.Traits().About&thing != 0 }

var traitsByKind = map[string]Traits{
	"certificate_expires":   {Phrase: "certificate expires", About: AboutNode},
	"certificate_unusable":  {Phrase: "certificate is unusable", About: AboutNode},
	"clock_differs":         {Phrase: "clock is wrong", About: AboutNode | AboutGroup},
	"cluster_split":         {Phrase: "cluster is split", About: AboutNode},
	"configuration_differs": {Phrase: "configurations differ", About: AboutNode},
	"counters_differ":       {Phrase: "counters do not add up", About: AboutNode},
	"destination_behind":    {Phrase: "delivery is behind", About: AboutDestination, Urgency: 5, Ended: "%s is keeping up again"},
	"destination_blocked":   {Phrase: "delivery is refused", About: AboutDestination, Urgency: 8, Ended: "%s accepts samples again"},
	"destination_down": {
		Phrase: "link or destination is failing", About: AboutDestination, Urgency: 7, Ended: "%s accepts samples again",
	},
	"destination_gap":          {Phrase: "gap at a destination", About: AboutDestination},
	"destination_unconfigured": {Phrase: "destination is not configured", About: AboutDestination},
	"disk_short":               {Phrase: "disk space is low", About: AboutNode, Urgency: 4, Ended: "the log of %s has room again"},
	"disk_slow":                {Phrase: "disk is slow", About: AboutNode},
	"elections_frequent":       {Phrase: "frequent elections", About: AboutNode},
	"fills_limited":            {Phrase: "no memory for fills", About: AboutNode, FoundAfter: 2 * time.Minute},
	"gap_given_up":             {Phrase: "gap cannot be refilled", About: AboutNode},
	"group_gap":                {Phrase: "samples are missing", About: AboutGroup},
	"group_lacks_up":           {Phrase: "the metric up is missing", About: AboutGroup, FoundAfter: 3 * time.Minute},
	"group_without_standby":    {Phrase: "Prometheus has stopped sending", About: AboutGroup},
	"join_unconfigured":        {Phrase: "cluster.join is not set", About: AboutNode},
	"leader_overloaded":        {Phrase: "leader is overloaded", About: AboutGroup},
	"no_majority":              {Phrase: "no majority", About: AboutNode, Ended: "%s has a leader again"},
	"node_behind":              {Phrase: "node is behind", About: AboutNode, Urgency: 1, Ended: "%s has caught up"},
	"node_cannot_deliver":      {Phrase: "node cannot deliver", About: AboutNode, FoundAfter: 45 * time.Second},
	"node_down":                {Phrase: "node is down", About: AboutNode, Urgency: 3, Ended: "%s is back"},
	"node_outdated":            {Phrase: "node needs an upgrade", About: AboutNode},
	"path_silent":              {Phrase: "path has stopped sending", About: AboutGroup},
	"paths_differ":             {Phrase: "paths differ", About: AboutGroup, FoundAfter: 5 * time.Minute},
	"regrouping_limited":       {Phrase: "no memory for regrouping", About: AboutDestination, FoundAfter: 2 * time.Minute},
	"reload_failed":            {Phrase: "reload has failed", About: AboutNode, Ended: "%s has reloaded its configuration file"},
	"repair_lost_samples":      {Phrase: "repair has lost samples", About: AboutNode},
	"requests_rejected":        {Phrase: "requests are rejected", About: AboutNode, LosesSamples: true},
	"restart_needed":           {Phrase: "restart is needed", About: AboutNode},
	"samples_dropped":          {Phrase: "samples were dropped", About: AboutDestination, LosesSamples: true},
	"samples_too_old":          {Phrase: "samples are too old", About: AboutDestination, LosesSamples: true},
	"sender_option_ignored":    {Phrase: "sender's option is ignored", About: AboutNode, FoundAfter: 2 * time.Minute},
	"series_merged":            {Phrase: "series are merged", About: AboutGroup, FoundAfter: 5 * time.Minute},
	"series_refused":           {Phrase: "series are refused", About: AboutDestination, FoundAfter: 2 * time.Minute},
	"share_used_up":            {Phrase: "share of the log is used up", About: AboutGroup, Ended: "the log has room for %s again"},
	"site_silent":              {Phrase: "site has stopped sending", About: AboutGroup, Urgency: 2},
	"source_behind":            {Phrase: "source is behind", About: AboutGroup, FoundAfter: time.Minute},
	"source_partial":           {Phrase: "source is missing targets", About: AboutGroup, FoundAfter: 6 * time.Minute},
	"source_twice":             {Phrase: "source name is used twice", About: AboutGroup, FoundAfter: 6 * time.Minute},
	"source_unnamed":           {Phrase: "source has no name", About: AboutGroup, FoundAfter: 6 * time.Minute},
	"sources_differ":           {Phrase: "sources differ", About: AboutGroup, FoundAfter: 4 * time.Minute},
	"sources_limited":          {Phrase: "too many sources", About: AboutGroup, FoundAfter: time.Minute},
	"standby_withheld":         {Phrase: "standby samples are withheld", About: AboutGroup, FoundAfter: 7 * time.Minute},
	"storage_path_overridden":  {Phrase: "storage.path is overridden", About: AboutNode},
	"stream_deduplication":     {Phrase: "storage deduplicates streams", About: AboutDestination, FoundAfter: 2 * time.Minute},
	"tenant_overridden":        {Phrase: "storage ignores tenants", About: AboutDestination, FoundAfter: 2 * time.Minute},
	"tenant_refused":           {Phrase: "tenant is refused", About: AboutDestination, Urgency: 6, FoundAfter: time.Minute},
	"too_few_full_nodes":       {Phrase: "too few full nodes", About: AboutNode},
	"verify_findings":          {Phrase: "verify has findings", About: AboutDestination},
	"verify_overdue":           {Phrase: "verify is overdue", About: AboutDestination},
	"window_differs":           {Phrase: "storage's window is too short", About: AboutDestination, FoundAfter: 2 * time.Minute},
}

// namedDestinationsMax is how many destinations a merged problem names.
const namedDestinationsMax = 4

// mergeKey is what the problems of several destinations must share to be shown as one.
type mergeKey struct{ kind, effect, cause, storage, node string }

// destinationProblem is a problem with the destination that it is about.
type destinationProblem struct {
	Problem
	destination string
}

// MergedProblems returns the problems for people to read. Those with the same kind, effect and cause at the
// destinations of one storage become one problem, at the position of the first.
func (d *Document) MergedProblems() []Problem {
	var merged []Problem
	positions, alike := map[mergeKey]int{}, map[mergeKey][]destinationProblem{}
	for _, p := range d.Problems {
		c, destination := d.mergeKeyOf(&p)
		if destination == "" {
			merged = append(merged, p)
			continue
		}
		if alike[c] == nil {
			positions[c] = len(merged)
			merged = append(merged, p)
		}
		alike[c] = append(alike[c], destinationProblem{p, destination})
	}
	for c, list := range alike {
		if len(list) > 1 {
			merged[positions[c]] = mergeProblems(list, c.storage)
		}
	}
	return merged
}

// mergeKeyOf returns the key of a problem, and its destination. That is empty if the problem is never merged.
func (d *Document) mergeKeyOf(p *Problem) (_ mergeKey, destination string) {
	name, node, _ := strings.Cut(p.Subject, " on ")
	i := slices.IndexFunc(d.Destinations, func(to DestinationStatus) bool { return to.Name == name })
	if i < 0 || p.Cause == "" {
		return mergeKey{}, ""
	}
	address, err := url.Parse(d.Destinations[i].URL)
	if err != nil || address.Host == "" {
		return mergeKey{}, ""
	}
	return mergeKey{p.Kind, p.Effect, p.Cause, address.Host, node}, name
}

var words = regexp.MustCompile(`[\w-]+(\.[\w-]+)*`)

// ReplaceName replaces a name where it is a whole word, at most limit times unless limit is negative.
func ReplaceName(sentence, name, replacement string, limit int) string {
	return words.ReplaceAllStringFunc(sentence, func(word string) string {
		if word != name || limit == 0 {
			return word
		}
		limit--
		return replacement
	})
}

// mergeProblems returns one problem for several destinations at a storage. The first serves as the example.
func mergeProblems(list []destinationProblem, storage string) Problem {
	p, example := list[0].Problem, list[0].destination
	var names []string
	for i := range list {
		names = append(names, list[i].destination)
	}
	slices.Sort(names)
	if more := len(names) - namedDestinationsMax; more > 1 {
		names = append(names[:namedDestinationsMax], humanize.Number(more)+" more")
	}
	p.Text = ReplaceName(p.Text, example, fmt.Sprintf("%s (%d destinations)", storage, len(list)), 1)
	p.Detail = "Affects " + humanize.Names(names) + "."
	if detail := list[0].Detail; detail != "" {
		p.Detail += fmt.Sprintf(" For %s: %s", example, detail)
	}
	if p.Kind == KindDestinationGap {
		p.Action = fmt.Sprintf("Each gap has its own ID. For %s: %s", example, p.Action)
	} else if p.ActionPerSubject {
		p.Action = fmt.Sprintf("For each destination, as for %s: %s", example, p.Action)
	}
	return p
}
