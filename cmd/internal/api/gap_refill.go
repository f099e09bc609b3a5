package api

import (
	"cmp"
	"fmt"

	"github.com/highlander-io/highlander/cmd/internal/text"
	"github.com/highlander-io/highlander/fsm"
)

// RefillReason says what the unattended refill of a gap is doing, waits for, or has ended with. The state and the log have
// only our own words, because the text of an error may quote a secret.
type RefillReason string

// The reasons.
const (
	RefillDue     RefillReason = "due"
	RefillRunning RefillReason = "running"
	RefillClosed  RefillReason = "closed"

	RefillAwaitsLevel    RefillReason = "feature_level"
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
	RefillAwaitsLevel:    "the cluster is below feature level 7",
	RefillAwaitsSources:  "it has not been over for 15 minutes, so the sources may still send it",
	RefillAwaitsDelivery: "the destination is not delivering, or is behind",
	RefillAwaitsLease:    "another refill of its group is running",
	RefillAwaitsServers:  "a server of its group cannot be read, or is not in verify.prometheus",
	RefillAwaitsStorage:  "the storage cannot be queried, or its out-of-order window cannot be checked",
	RefillFailed:         "the refill has failed",
	RefillNotShown:       "a refill has sent to it, and the storage does not show all samples",
	RefillIncomplete:     "no server has a part of it, or it is not sure which series belong there",
	RefillOldLabels:      "labels have changed since",
	RefillOutsideWindow:  "it is older than the storage accepts",
	RefillExpired:        "it has been over for more than a day",
}

// Attempt is the output of an unattended run of refill.
type Attempt struct {
	Reason     RefillReason `json:"reason"`
	HasSentAll bool         `json:"has_sent_all,omitempty"` // the storage has confirmed all that the run had to send
	Failure    string       `json:"failure,omitempty"`      // which server or step has failed, and how
}

// GapRefill says how far the unattended refill of a gap has got.
type GapRefill struct {
	Reason    RefillReason `json:"reason"`
	Attempts  uint64       `json:"attempts"`
	IsGivenUp bool         `json:"given_up"`
	Failure   string       `json:"failure,omitempty"`
}

// IsOwnFault says whether highlander has caused the gap of a group. Any other gap may be an operator's decision.
func (g *Gap) IsOwnFault() bool {
	isOfGroup := g.ID != 0 && g.Group != "" && g.Destination == ""
	return isOfGroup && (g.Cause == fsm.CauseAway || g.Cause == fsm.CauseRejected)
}

// IsGivenUp says whether the gap is open, and the cluster has stopped trying to refill it.
func (g *Gap) IsGivenUp() bool { return g.Refill != nil && g.Refill.IsGivenUp }

// RefillText returns a sentence on the unattended refill of an open gap, or an empty text.
func (g *Gap) RefillText() string {
	r := g.Refill
	if r == nil || g.State != GapOpen {
		return ""
	}
	reason, after := cmp.Or(refillTexts[r.Reason], string(r.Reason)), ""
	if r.Failure != "" {
		reason += " (" + r.Failure + ")"
	}
	if r.Attempts > 0 {
		after = " after " + text.Count(r.Attempts, "attempt")
	}
	switch {
	case r.IsGivenUp:
		return fmt.Sprintf("The cluster has given up gap %d%s: %s.", g.ID, after, reason)
	case r.Reason == RefillRunning:
		return fmt.Sprintf("Gap %d is being refilled.", g.ID)
	}
	return fmt.Sprintf("Gap %d waits%s: %s.", g.ID, after, reason)
}
