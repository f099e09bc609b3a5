package ingest

import (
	"net/http"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/merge"
	"github.com/highlander-io/highlander/ingest/rebuild"
	"github.com/highlander-io/highlander/ingest/route"
	"github.com/highlander-io/highlander/ingest/tracker"
	"github.com/highlander-io/highlander/internal/wire"
)

// Values of Options.Unidentified. They say what happens to series that name no source.
const (
	Elect  = "elect"  // the client's host is the source of series that name no source, and may become current
	Pass   = "pass"   // series that name no source are accepted, whichever source is current
	Reject = "reject" // series that name no source are rejected
)

// Options are the settings of the operator. Reload may replace them while the node runs.
type Options struct {
	Pairs         []wire.Pair // labels that name the group and source of a series; the source's label is removed
	DefaultGroup  string
	Unidentified  string   // what happens to series that name no source: Elect, Pass or Reject
	IgnoreTenant  bool     // ignore the tenant that a request names
	TenantHeaders []string // the first of them that a request has names its tenant; if empty, X-Scope-OrgID
	RequestWeight bool     // accept the weight that a request names
	Policy        fsm.Policy
	Override      func(fsm.GroupID, fsm.Policy) fsm.Policy // returns the policy of a group, made from the general policy; if nil, every group has the general policy
	ForgetAfter   time.Duration                            // how long a source must be silent until the leader forgets it

	Margin         time.Duration // how far the current source must be ahead of a buffered request until the request is dropped
	ClockSkewGuard time.Duration // largest difference to expect between the clocks of two sources
	StandbyBytes   int64         // size limit of the standby buffer on disk; Reload does not change it
	FillBytes      int64         // largest memory of the tables of series for fills, all groups together; see Policy.Fill
	WarmSeries     int64         // from how many series of all pairs together Follow keeps their tables; 1: always

	Permissions []Permission // if empty, every client may write to every group

	MaxBodyBytes     int64         // largest size of a body as received
	MaxDecodedBytes  int64         // largest size of a decoded body
	MaxInflightBytes int64         // largest memory of all bodies together, received and decoded
	MaxSources       int           // largest number of sources in one group; at most fsm.SourcesMax
	BodyTimeout      time.Duration // longest time in which nothing more of a body arrives

	tracked tracker.Options
	routing route.Options
	merging merge.Options
	warming rebuild.Options
}

// tenantSourcesMax is the largest number of sources of one tenant. All tenants together may have twice as many.
const tenantSourcesMax = 20000

// withDefaults replaces zero values by defaults, and raises limits that would reject every request.
func (o Options) withDefaults() Options {
	setDefault(&o.DefaultGroup, "default")
	setDefault(&o.Unidentified, Elect)
	setDefault(&o.ForgetAfter, time.Hour)
	setDefault(&o.MaxBodyBytes, 32<<20)
	setDefault(&o.MaxDecodedBytes, 4*o.MaxBodyBytes)
	setDefault(&o.MaxInflightBytes, 128<<20)
	setDefault(&o.MaxSources, 100)
	setDefault(&o.BodyTimeout, 30*time.Second)
	setDefault(&o.Margin, 90*time.Second)
	setDefault(&o.StandbyBytes, 2<<30)
	setDefault(&o.FillBytes, 256<<20)
	setDefault(&o.WarmSeries, 250_000)
	o.TenantHeaders = canonicalHeaders(o.TenantHeaders)
	o.Policy.RequestWeight = o.RequestWeight
	// When the buffer of a body grows, the old and the new buffer exist for a moment.
	o.MaxInflightBytes = max(o.MaxInflightBytes, 2*o.MaxBodyBytes+o.MaxDecodedBytes)
	return o
}

// derive sets the options of the parts.
func (o *Options) derive(budget *decode.Budget) {
	o.tracked = tracker.Options{
		Policy: o.Policy, Override: o.Override, ForgetAfter: o.ForgetAfter, Margin: o.Margin,
		MaxSources: o.MaxSources, MaxTenantSources: tenantSourcesMax,
	}
	o.routing = route.Options{
		DefaultGroup: o.DefaultGroup, Permissions: o.Permissions,
		RejectsUnidentified: o.Unidentified == Reject, PassesUnidentified: o.Unidentified == Pass,
	}
	o.merging = merge.Options{Margin: o.Margin, ClockSkewGuard: o.ClockSkewGuard, FillBytes: o.FillBytes}
	o.merging.Decode = &decode.Options{
		Budget: budget, Labels: wire.Labels{Pairs: o.Pairs}, MaxDecodedBytes: o.MaxDecodedBytes, MaxInflightBytes: o.MaxInflightBytes,
		// Thanos tells the servers of a pair apart by the label `replica`. If this label is missing in highlander's configuration, each series
		// is stored twice. The search for name conflicts finds this mistake, because it ignores the label.
		SameTarget: append(slices.Clone(o.Pairs), wire.Pair{Replica: "replica"}),
	}
	o.warming = rebuild.Options{
		Decode: o.merging.Decode, Policy: o.tracked.PolicyOf, ClockSkewGuard: o.ClockSkewGuard, FillBytes: o.FillBytes, SeriesMin: o.WarmSeries,
	}
}

// canonicalHeaders returns the tenant headers as net/http writes them, each once.
func canonicalHeaders(names []string) (canonical []string) {
	for _, name := range names {
		if name = http.CanonicalHeaderKey(name); !slices.Contains(canonical, name) {
			canonical = append(canonical, name)
		}
	}
	if len(canonical) == 0 {
		return []string{headerTenant}
	}
	return canonical
}

func setDefault[T comparable](to *T, value T) {
	var zero T
	if *to == zero {
		*to = value
	}
}
