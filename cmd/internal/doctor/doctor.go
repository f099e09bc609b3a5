// Package doctor implements the checks of `highlander doctor` for the configuration, the other nodes, the clocks and
// the destinations.
//
// It sends real samples of the series highlander_doctor, because some storages accept an empty request but refuse every
// sample. Only an old sample shows whether a storage will accept a backlog after an outage.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - probe: a test request to a destination.
//   - window: how old an out-of-order sample may be for a storage to accept it (out_of_order_time_window).
//   - finding: the result of one check, good or bad.
package doctor

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/internal/humanize"
)

// Input is what the checks start from.
type Input struct {
	Config Configuration
	Status api.Document // of the node that runs on this machine
	NoNode error        // why there is no Status; nil if there is one
	Now    time.Time    // the time at which certificates must be valid

	Tenant       string // the tenant of the test samples
	WriteSamples bool   // send samples even if no node reports the age of the backlog

	// Probe sends a destination one sample; see egress.Probe.
	Probe func(ctx context.Context, r *config.RemoteWrite, tenant string, at time.Time) (tooOld bool, err error)
	// AskBuffer finds out whether a destination is another highlander; see egress.AskBuffer.
	AskBuffer func(ctx context.Context, r *config.RemoteWrite, tenant string) (egress.Buffer, error)
	// AskStreamDedup finds out whether a destination deduplicates by time of arrival; see egress.AskStreamDedup.
	AskStreamDedup func(ctx context.Context, r *config.RemoteWrite, tenant string) string
	// ProbeLate asks a destination whether it accepts a late sample; see egress.ProbeLate.
	ProbeLate func(ctx context.Context, r *config.RemoteWrite, tenant string, at time.Time) (egress.LateCheck, error)
	// ProbeAnyAge finds out whether a destination confirms samples of any age; see egress.ProbeAnyAge.
	ProbeAnyAge func(ctx context.Context, r *config.RemoteWrite, tenant string) (egress.LateCheck, error)
}

// Configuration is the configuration to check.
type Configuration struct {
	InForce api.ConfigInForce // of the running node; empty if another file is checked
	// LoadFile reads the configuration file. It is nil for a node that runs without one.
	LoadFile func() (config.Config, []config.Warning, error)
}

// Finding is one result of the doctor's checks.
type Finding struct {
	Severity string `json:"severity"` // ok, api.Warning or api.Critical
	Text     string `json:"text"`
	Action   string `json:"action,omitempty"`
}

// Fine is the severity of a check that has passed.
const Fine = "ok"

// doctor checks a configuration, and collects what it finds.
type doctor struct {
	ctx        context.Context
	in         *Input
	config     config.Config
	found      []Finding
	cluster    string        // UUID of the running node's cluster; empty without a node
	backlogAge time.Duration // age of the oldest samples that the destinations are still to get
	mayWrite   bool          // backlogAge is known, or the operator does not care
	byFlags    []string      // names of the destinations that the running node has from its flags
}

func (d *doctor) addFinding(severity, text, action string) {
	d.found = append(d.found, Finding{severity, text, action})
}

func (d *doctor) hasCriticalFinding() bool {
	return slices.ContainsFunc(d.found, func(f Finding) bool { return f.Severity == api.Critical })
}

// Run runs all checks and returns their findings. isWrong is set if any finding is critical. A new test sample can make
// a storage refuse an older backlog. So samples are sent (mayWrite) only if a running node reports the age of the
// backlog, or if the operator asks for them.
func Run(ctx context.Context, in *Input) (found []Finding, isWrong bool) {
	age, isKnown := ageOfPendingSamples(&in.Status, time.Now())
	d := &doctor{
		ctx: ctx, in: in, cluster: in.Status.Cluster.UUID, byFlags: in.Config.InForce.ByFlags,
		backlogAge: age, mayWrite: in.NoNode == nil && isKnown || in.WriteSamples,
	}
	d.checkConfig()
	if !d.hasCriticalFinding() { // with a wrong configuration, errors of the network checks would mislead
		d.checkMargin()
		d.checkNodes()
		d.listWitnesses()
		if !d.config.Node.Witness {
			d.checkDestinations(in.Tenant)
			d.checkVerify()
		}
	}
	switch problems := in.Status.Problems; {
	case in.NoNode != nil:
		d.addFinding(api.Warning, in.NoNode.Error(), "")
	case len(problems) == 0:
		d.addFinding(Fine, "the cluster has no problems", "")
	default:
		d.addFinding(problems[0].Severity, "the cluster has "+humanize.Count(len(problems), "problem"), "For more: highlander status")
	}
	return d.found, d.hasCriticalFinding()
}

// checkConfig reads the configuration and checks it without the network. It checks the file, completed by the running
// node's flags, or else the configuration that the node reports. The later checks use the result, d.config.
func (d *doctor) checkConfig() {
	var err error
	var warnings, more []config.Warning
	running, _, errRunning := config.Parse([]byte(d.in.Config.InForce.YAML)) // the operator has not written this text, so its warnings are left out
	if d.in.Config.LoadFile == nil {
		d.config, err = running, errRunning
	} else if d.config, warnings, err = d.in.Config.LoadFile(); err == nil {
		d.addFlagsOfNode(&running)
	}
	if err == nil {
		more, err = d.config.Check(d.in.Now)
	}
	for _, w := range append(warnings, more...) {
		d.addFinding(api.Warning, w.String(), "")
	}
	if err == nil {
		d.addFinding(Fine, "the configuration is valid: "+d.config.Summary(), "")
		return
	}
	for text := range strings.SplitSeq(err.Error(), "\n") {
		d.addFinding(api.Critical, text, "")
	}
}

// addFlagsOfNode adds the settings that the running node gets from flags, and that a file often omits: its own address,
// its role, its web configuration and some destinations.
func (d *doctor) addFlagsOfNode(running *config.Config) {
	d.config.Cluster.AdvertiseAddress = cmp.Or(d.config.Cluster.AdvertiseAddress, running.Cluster.AdvertiseAddress)
	if running.Node.Witness {
		d.config.Node.Witness = true
		if len(d.config.Cluster.Join) == 0 { // a witness is invalid without it
			d.config.Cluster.Join = running.Cluster.Join
		}
	}
	if filepath.IsAbs(running.Web.ConfigFile) { // a relative path depends on the node's working directory
		d.config.Web.ConfigFile = cmp.Or(d.config.Web.ConfigFile, running.Web.ConfigFile)
	}
	for _, r := range running.RemoteWrite {
		isSame := func(other config.RemoteWrite) bool { return other.Name == r.Name }
		if slices.Contains(d.byFlags, r.Name) && !slices.ContainsFunc(d.config.RemoteWrite, isSame) {
			d.config.RemoteWrite = append(d.config.RemoteWrite, r)
		}
	}
}

// marginReserve is added to an interval for the time that a scrape needs to arrive.
const marginReserve = time.Minute

// defaultMarginCovers is the longest scrape interval for which the default margin leaves no longer step.
const defaultMarginCovers = 2 * time.Minute

// checkMargin compares standby.margin with the longest scrape interval that the leader has measured. The margin is how
// far back a standby's samples are kept for a switchover. If a job is scraped much less often than that, a switchover
// can leave a longer step between two of its scrapes.
func (d *doctor) checkMargin() {
	var slowest api.SlowestJob
	var group string
	for i := range d.in.Status.Groups {
		if g := &d.in.Status.Groups[i]; g.SlowestJob.IntervalSeconds > slowest.IntervalSeconds {
			slowest = g.SlowestJob
			group = g.Name
		}
	}
	interval, margin := time.Duration(slowest.IntervalSeconds)*time.Second, time.Duration(d.config.Standby.Margin)
	if interval == 0 {
		return
	}
	if margin > interval || interval <= defaultMarginCovers && d.config.Standby.Margin >= config.Default().Standby.Margin {
		d.addFinding(Fine, fmt.Sprintf("standby.margin (%s) is enough for the longest scrape interval (%s)", exactly(margin), exactly(interval)), "")
		return
	}
	limit := time.Duration(config.StandbyMarginMax)
	action := fmt.Sprintf("Set standby.margin: %s on every node.", exactly(min(interval+marginReserve, limit)))
	if interval >= limit {
		action = fmt.Sprintf("standby.margin can be at most %s. Scrape this job more often if that matters.", exactly(limit))
	}
	d.addFinding(api.Warning, fmt.Sprintf("job %s of group %s is scraped every %s, but standby.margin is %s: "+
		"a switchover can leave a longer step between two scrapes",
		humanize.Name(slowest.Name), humanize.Name(group), exactly(interval), exactly(margin)), action)
}
