package api

import "time"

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
	LosesSamples bool // even as a warning, unless the problem is Retried
	// Ended is the format of the log message for a problem that ends because its node or destination works again. If it
	// ends for another reason, such as the removal of the node, the log repeats the problem's text.
	Ended string
	// FoundAfter is how long a new leader must watch requests to find the problem, with the default settings. Until then
	// it keeps the previous leader's problem.
	FoundAfter time.Duration
}

// Traits returns the traits of the problem's kind.
func (p *Problem) Traits() Traits { return traitsByKind[p.Kind] }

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
	"feature_level_held":       {Phrase: "feature level is held", About: AboutNode},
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
