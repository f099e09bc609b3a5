package api

import (
	"cmp"
	"fmt"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// VerifyRunPath takes an fsm.VerifyRun. Below feature level 7 the result is not kept.
const VerifyRunPath = "/v1/verify-run"

// Verification is what the runs of verify have shown of a destination.
type Verification struct {
	Destination string    `json:"destination"`
	LastResult  string    `json:"last_result,omitempty"`
	LastAt      time.Time `json:"last_at,omitzero"`
	// Proven is the newest period that complete runs cover without a break.
	Proven        Period `json:"proven,omitzero"`
	ProvenGroups  uint64 `json:"proven_groups,omitempty"`
	IsEverySeries bool   `json:"every_series"`
	Findings      Period `json:"findings,omitzero"` // encloses those that still count

	EverySeconds float64 `json:"every_seconds,omitempty"` // verify.every, if it is about this destination
	IsOverdue    bool    `json:"overdue"`                 // no run has finished for twice that time
}

// NewVerification describes what the state has of a destination.
func NewVerification(destination string, v *fsm.Verification) Verification {
	described := Verification{
		Destination: destination, LastResult: v.Last.Result, LastAt: timeOf(v.Last.Time),
		Findings: Period{timeOf(v.Findings.From), timeOf(v.Findings.To)},
	}
	if v.Proven.To != 0 {
		described.Proven = Period{timeOf(v.Proven.From), timeOf(v.Proven.To)}
		described.ProvenGroups = v.ProvenGroups
		described.IsEverySeries = v.IsEverySeries
	}
	return described
}

// HasFindings says whether findings still count.
func (v *Verification) HasFindings() bool { return !v.Findings.To.IsZero() }

var resultTexts = map[string]string{
	fsm.VerifyComplete: "found nothing missing", fsm.VerifyFindings: "had findings", fsm.VerifyFailed: "failed",
	fsm.VerifyWaiting: "found samples still on their way",
}

const minuteLayout = "2006-01-02 15:04"

// LastText returns a sentence on the last run.
func (v *Verification) LastText() string {
	if v.LastAt.IsZero() {
		return "No verify has run yet."
	}
	return fmt.Sprintf("The last verify, at %s UTC, %s.", v.LastAt.Format(minuteLayout), cmp.Or(resultTexts[v.LastResult], v.LastResult))
}

// Proofs says, for each destination that is verified, up to when it is proven.
func (d *Document) Proofs() (texts []string) {
	for i := range d.Verifications {
		v := &d.Verifications[i]
		texts = append(texts, v.proofText(uint64(len(d.Groups)+d.GroupsLeftOut))+" "+v.LastText())
	}
	return texts
}

func (v *Verification) proofText(groups uint64) string {
	if v.Proven.To.IsZero() {
		return v.Destination + " is not proven complete."
	}
	reach := "every metric, but not every series"
	if v.IsEverySeries {
		reach = "every series"
	}
	if v.ProvenGroups < groups {
		reach += fmt.Sprintf(", in %d of %d groups", v.ProvenGroups, groups)
	}
	return fmt.Sprintf("%s is proven complete from %s up to %s UTC, for %s.", v.Destination, v.Proven.From.Format(minuteLayout),
		v.Proven.To.Format(minuteLayout), reach)
}
