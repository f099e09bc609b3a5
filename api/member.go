package api

import (
	"fmt"
	"time"

	"github.com/highlander-io/highlander/internal/humanize"
)

// OKToStopPath is the admin route that succeeds if the cluster can accept writes without ClusterChange.Node.
const OKToStopPath = "/v1/cluster/ok-to-stop"

// MemberLag describes a node that is behind the leader.
type MemberLag struct {
	Bytes       int64   `json:"bytes"`
	Trend       string  `json:"trend"`
	SecondsLeft float64 `json:"seconds_left,omitempty"` // only with CatchingUp
}

// The trends of a MemberLag.
const (
	TrendUnknown  = "unknown" // the node has been behind for only a few seconds
	CatchingUp    = "catching_up"
	FallingBehind = "falling_behind"
	Stalled       = "stalled"
)

func (l *MemberLag) String() string {
	distance := humanize.Size(l.Bytes) + " behind"
	switch l.Trend {
	case CatchingUp:
		return distance + ", " + humanize.About(l.SecondsLeft) + " left"
	case FallingBehind:
		return distance + ", receiving too slowly to catch up"
	case Stalled:
		return distance + ", receiving nothing"
	}
	return distance
}

// Progress says how far a join or a catch-up has come. It is empty for a node that is up to date.
func (m MemberStatus) Progress() string {
	switch {
	case m.WhyNoVote != "":
		return "not enough disk space to get a vote"
	case m.Lag != nil:
		return m.Lag.String()
	}
	return ""
}

// StateOf returns the state of a node that responds. Only the node that made the document is shown as a candidate,
// because the others do not report that.
func (d *Document) StateOf(m MemberStatus) string { return m.WithRole(d.raftStateOf(m)) }

// WithRole adds the role of a witness to its state, as in "witness, joining". A witness normally follows, so that
// state is left out.
func (m MemberStatus) WithRole(state string) string {
	switch {
	case !m.Witness:
		return state
	case state == "follower":
		return "witness"
	}
	return "witness, " + state
}

func (d *Document) raftStateOf(m MemberStatus) string {
	switch {
	case !m.Voter:
		return "joining"
	case m.Lag != nil:
		return "behind"
	case m.UUID == d.Node.UUID && d.Node.Role == "candidate":
		return d.Node.Role
	case d.Cluster.Leader == "":
		return "no leader"
	case m.ID == d.Cluster.Leader:
		return "leader"
	}
	return "follower"
}

// Handover is a change of leader that the former leader has made on its own, because another node could do better.
type Handover struct {
	At     time.Time `json:"at"`
	From   string    `json:"from"`
	Reason string    `json:"reason"`
}

// HandoverNote describes the last handover of the past hour, or returns "".
func (c ClusterStatus) HandoverNote() string {
	if len(c.Handovers) == 0 {
		return ""
	}
	h := c.Handovers[len(c.Handovers)-1]
	return fmt.Sprintf("%s handed over the leadership at %s UTC, because %s.", h.From, h.At.UTC().Format(time.TimeOnly), h.Reason)
}
