package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
)

// RefillReason says what the automatic refill of a gap is doing, what it is waiting for, or how it ended. The state and
// the log record only these fixed values, because the text of an error may contain a secret.
type RefillReason string

// Values of RefillReason.
const (
	RefillDue     RefillReason = "due"
	RefillRunning RefillReason = "running"
	RefillClosed  RefillReason = "closed"

	RefillAwaitsSources  RefillReason = "recent"
	RefillAwaitsDelivery RefillReason = "destination"
	RefillAwaitsLease    RefillReason = "other_refill"
	RefillAwaitsServers  RefillReason = "servers"
	RefillAwaitsStorage  RefillReason = "storage"

	RefillFailed     RefillReason = "failed"
	RefillNotShown   RefillReason = "not_shown"
	RefillIncomplete RefillReason = "incomplete"

	RefillOldLabels     RefillReason = "old_labels"
	RefillOutsideWindow RefillReason = "window"
	RefillExpired       RefillReason = "expired"
)

var refillTexts = map[RefillReason]string{
	RefillDue:            "its refill is next",
	RefillAwaitsSources:  "it ended less than 15 minutes ago, so the sources may still send it",
	RefillAwaitsDelivery: "the destination is not delivering, or is behind",
	RefillAwaitsLease:    "another refill of its group is running",
	RefillAwaitsServers:  "a server of its group cannot be read, or is not in verify.prometheus",
	RefillAwaitsStorage:  "the storage cannot be queried, or its out-of-order window cannot be checked",
	RefillFailed:         "the refill has failed",
	RefillNotShown:       "samples were sent, but the storage's queries do not return all of them",
	RefillIncomplete:     "part of it could not be refilled",
	RefillOldLabels:      "labels have changed since then",
	RefillOutsideWindow:  "it is older than the storage accepts",
	RefillExpired:        "it ended more than a day ago",
}

// Attempt is the output of an unattended run of refill.
type Attempt struct {
	Reason     RefillReason `json:"reason"`
	HasSentAll bool         `json:"has_sent_all,omitempty"` // the storage has confirmed all that the run had to send
	Failure    string       `json:"failure,omitempty"`      // which server or step has failed, and how
	// HasSurvivor is set with RefillAwaitsServers if one server of the group is down, and another can be read.
	HasSurvivor bool `json:"has_survivor,omitempty"`
}

// GapRefill is the progress of the automatic refill of a gap.
type GapRefill struct {
	Destination string       `json:"destination,omitempty"`
	Reason      RefillReason `json:"reason"`
	Attempts    uint64       `json:"attempts"`
	IsGivenUp   bool         `json:"given_up"`
	Failure     string       `json:"failure,omitempty"`
}

// IsOwnFault reports whether highlander caused the gap by being unavailable or rejecting writes. That can be a whole
// group's gap, or what remains of one at a single destination. Any other gap may result from an operator's decision.
func (g *Gap) IsOwnFault() bool {
	return g.ID != 0 && g.Group != "" && (g.Cause == fsm.CauseAway || g.Cause == fsm.CauseRejected)
}

// IsInheritedFrom reports whether g is what remains of the group's gap parent at one destination. A refill writes to
// one destination only. It closes the group's gap, and leaves such a gap for each other destination.
func (g *Gap) IsInheritedFrom(parent *Gap) bool {
	isAlike := g.Tenant == parent.Tenant && g.Group == parent.Group && g.Cause == parent.Cause
	return g.Destination != "" && parent.Destination == "" && isAlike && g.From.Before(parent.To) && parent.From.Before(g.To)
}

// SetRefills sets Refills, and points Refill at the one to show first: the first that was given up, or else the first
// of all.
func (g *Gap) SetRefills(refills []GapRefill) {
	g.Refills = refills
	if len(refills) > 0 {
		g.Refill = &refills[max(slices.IndexFunc(refills, func(r GapRefill) bool { return r.IsGivenUp }), 0)]
	}
}

// IsGivenUp reports whether the gap is open, and the cluster has stopped trying to refill it at some destination.
func (g *Gap) IsGivenUp() bool { return g.Refill != nil && g.Refill.IsGivenUp }

// RefillText returns one sentence for each automatic refill of an open gap, or an empty string.
func (g *Gap) RefillText() string {
	if g.Refill == nil || g.State != GapOpen {
		return ""
	}
	subject := fmt.Sprint("gap ", g.ID)
	if len(g.Refills) <= 1 && g.Destination == "" {
		return g.Refill.describe(subject)
	}
	var sentences []string
	for i := range g.Refills {
		sentences = append(sentences, g.Refills[i].describe(subject+" at "+humanize.Name(g.Refills[i].Destination)))
	}
	return strings.Join(sentences, " ")
}

// describe returns a sentence that says that the automatic refill is running, or why it is waiting or was given up. gap
// is how the sentence names the gap, such as "gap 3 at lts".
func (r *GapRefill) describe(gap string) string {
	reason, after := cmp.Or(refillTexts[r.Reason], string(r.Reason)), ""
	if r.Reason == RefillIncomplete && r.Failure == "" {
		reason = "part of it is missing on every server, or it is unclear which series to restore"
	}
	if r.Failure != "" {
		reason += " (" + r.Failure + ")"
	}
	if r.Attempts > 0 {
		after = " after " + humanize.Count(r.Attempts, "attempt")
	}
	switch {
	case r.IsGivenUp:
		return fmt.Sprintf("The cluster has given up on %s%s: %s.", gap, after, reason)
	case r.Reason == RefillRunning:
		return humanize.Capitalize(gap) + " is being refilled."
	}
	return fmt.Sprintf("%s is waiting%s: %s.", humanize.Capitalize(gap), after, reason)
}

// QueryURLText returns advice to configure a query URL if the gap is open and its destination has none. Otherwise it
// returns an empty string.
func (g *Gap) QueryURLText() string {
	if !g.LacksQueryURL || g.State != GapOpen {
		return ""
	}
	return QueryURLAdvice(g.Destination) + "."
}
