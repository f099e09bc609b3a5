package api

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
)

// VerifyRunPath takes a proof.Run.
const VerifyRunPath = "/v1/verify-run"

// FindingsPath takes a FindingsChange, acknowledges the open findings, and returns a FindingsEffect.
const FindingsPath = "/v1/findings"

// FindingsChange selects findings.
type FindingsChange struct {
	Destination string `json:"destination,omitempty"` // empty: all
}

// FindingsEffect has the findings that a command has acknowledged.
type FindingsEffect struct {
	Findings []Period `json:"findings"`
}

// Finding is a period in which a storage differs from the servers.
type Finding struct {
	Period
	Flags []string `json:"flags,omitempty"` // flags that make verify show this finding
}

// Verification summarizes the results of verify for a destination.
type Verification struct {
	Destination string    `json:"destination"`
	LastResult  string    `json:"last_result,omitempty"`
	LastAt      time.Time `json:"last_at,omitzero"`
	LastFailure string    `json:"last_failure,omitempty"`
	// Proven is the newest period that was compared, and has neither a finding nor a gap.
	Proven        Period    `json:"proven,omitzero"`
	ProvenGroups  uint64    `json:"proven_groups,omitempty"`
	IsEverySeries bool      `json:"every_series"`
	Findings      Period    `json:"findings,omitzero"` // encloses those that still count
	OpenFindings  []Finding `json:"open_findings,omitempty"`

	EverySeconds float64 `json:"every_seconds,omitempty"` // verify.every, if it is about this destination
	IsOverdue    bool    `json:"overdue"`                 // no run has finished for twice that time
}

// NewVerification converts a destination's results of verify from the replicated state. Proven is the newest period in
// which verify has found the storage complete. ProvenGroups and IsEverySeries say how many groups and which series were
// compared in it.
func NewVerification(destination string, v *fsm.Verification) Verification {
	described := Verification{
		Destination: destination, LastResult: v.Last.Result, LastAt: timeOf(v.Last.Time),
		Findings: NewPeriod(v.Findings),
	}
	if v.Proven.To != 0 {
		described.Proven = NewPeriod(v.Proven)
		described.ProvenGroups = v.ProvenGroups
		described.IsEverySeries = v.IsEverySeries
	}
	return described
}

// HasFindings reports whether any findings are still open.
func (v *Verification) HasFindings() bool { return !v.Findings.To.IsZero() }

var resultTexts = map[string]string{
	fsm.VerifyComplete: "found nothing missing", fsm.VerifyFindings: "had findings", fsm.VerifyFailed: "failed",
	fsm.VerifyWaiting: "found samples still waiting for delivery",
}

const minuteLayout = "2006-01-02 15:04"

// LastText returns a sentence on the last run.
func (v *Verification) LastText() string {
	if v.LastAt.IsZero() {
		return "No verify has run yet."
	}
	result := cmp.Or(resultTexts[v.LastResult], v.LastResult)
	if v.LastFailure != "" {
		result += ": " + v.LastFailure
	}
	return fmt.Sprintf("The last verify, at %s UTC, %s.", v.LastAt.Format(minuteLayout), result)
}

// verificationOf returns the entry of Verifications for a destination, or nil.
func (d *Document) verificationOf(destination string) *Verification {
	for i := range d.Verifications {
		if v := &d.Verifications[i]; v.Destination == destination {
			return v
		}
	}
	return nil
}

func (d *Document) groupCount() uint64 { return uint64(len(d.Groups) + d.GroupsLeftOut) }

// VerifiedText returns a table cell that says when a destination's verified time range ends, such as "3h ago", with
// its main reservation. It is empty if verify has never run there, and is not scheduled.
func (d *Document) VerifiedText(destination string, now time.Time) string {
	v := d.verificationOf(destination)
	if v == nil {
		return ""
	}
	end := "no"
	if !v.Proven.To.IsZero() {
		end = humanize.Duration(max(0, now.Sub(v.Proven.To))) + " ago"
	}
	switch {
	case v.HasFindings():
		return end + " (findings)"
	case v.LastResult == fsm.VerifyFailed:
		return end + " (failed)"
	case !v.Proven.To.IsZero() && v.ProvenGroups < d.groupCount():
		return end + " (partly)"
	}
	return end
}

// ProofText describes a destination's verified time range and the result of the last run. It is empty if
// VerifiedText is.
func (d *Document) ProofText(destination string) string {
	v := d.verificationOf(destination)
	if v == nil {
		return ""
	}
	return v.verifiedRangeText(d.groupCount()) + " " + v.LastText()
}

// verifiedRangeText returns a sentence that says for which period, and for which series, verify has found the
// destination complete. groups is the number of groups in the cluster; the sentence mentions it if fewer were compared.
func (v *Verification) verifiedRangeText(groups uint64) string {
	if v.Proven.To.IsZero() {
		return v.Destination + " is not verified."
	}
	reach := "every metric, but not every series"
	if v.IsEverySeries {
		reach = "every series"
	}
	if v.ProvenGroups < groups {
		reach += fmt.Sprintf(", in %d of %d groups", v.ProvenGroups, groups)
	}
	return fmt.Sprintf("%s is verified from %s to %s UTC, for %s.", v.Destination, v.Proven.From.Format(minuteLayout),
		v.Proven.To.Format(minuteLayout), reach)
}

// QueryableDestinations returns the destinations that have a query URL. The one that verify.destination names is first,
// and the others follow in the order of the configuration.
func QueryableDestinations(c *config.Config) (names []string) {
	for i := range c.RemoteWrite {
		switch name := c.RemoteWrite[i].Name; {
		case c.VerifyOf(name).QueryURL == "":
		case name == c.Verify.Destination:
			names = slices.Insert(names, 0, name)
		default:
			names = append(names, name)
		}
	}
	return names
}

// QueryURLAdvice says how to give a destination a query URL.
func QueryURLAdvice(destination string) string {
	return fmt.Sprintf("%s has no query URL: add verify.query_url to its remote_write entry, or pass --query-url",
		humanize.Name(destination))
}
