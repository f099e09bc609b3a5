package admin

import (
	"fmt"

	"github.com/highlander-io/highlander/fsm"
)

// Late samples can wait at their client, but live samples cannot, so late samples may use only part of the log. Their
// backlog is also kept short, because the log must retain all live samples that were written after them.
const (
	lateLogShare     = 2 // the backlogs may fill the log, or max_backlog_bytes, divided by this number
	lateBacklogShare = 8 // the late samples of one destination may fill the log divided by this number
	lateBacklogMax   = 64 << 20
)

// lateRoom has the figures that decide whether late samples for a destination are accepted now. All sizes are in bytes.
type lateRoom struct {
	destination  string
	logLimit     uint64
	logNeeded    uint64 // by the backlogs of all destinations
	backlog      uint64
	backlogLimit uint64 // 0: none
	lateBacklog  uint64
	isGroupApart bool // the group's live samples wait in a lane of their own
}

// lateRoomAt collects the sizes that decide whether late samples of a group are accepted for d: the log's limit and how
// much of it all backlogs need, d's backlog and its max_backlog_bytes, and the late samples that already wait for d. A
// running replay does not count towards d's backlog. isGroupApart is set if the group has fallen behind at d, so that
// its live samples wait in a lane.
func (h *adminHandler) lateRoomAt(d *fsm.Destination, id fsm.GroupID) lateRoom {
	limit, _ := h.deps.Reporter.LogLimit()
	room := lateRoom{
		destination: d.Name, logLimit: uint64(limit),
		backlog: d.WithoutReplay().Backlog.Bytes, lateBacklog: d.Tenants[fsm.LateLane].Backlog.Bytes,
	}
	_, room.isGroupApart = d.LaneOf(id)
	for _, bytes := range h.deps.State.LogUsage() {
		room.logNeeded += bytes
	}
	if settings := h.settingsOf(d.Name); settings != nil {
		room.backlogLimit = uint64(settings.MaxBacklogBytes)
	}
	return room
}

// whyFull returns why there is no room for late samples, or an empty string if there is room. A client can send late
// samples again later, so they are refused long before the log or a backlog is full. They are also refused while the
// group's live samples are behind in a lane (isGroupApart).
func (r lateRoom) whyFull() string {
	switch {
	case r.logNeeded >= r.logLimit/lateLogShare:
		return "backlogs fill half of the log, and the rest is reserved for live samples"
	case r.backlogLimit > 0 && r.backlog >= r.backlogLimit/lateLogShare:
		return fmt.Sprintf("the backlog of %s is at half of its max_backlog_bytes, and the rest is reserved for live samples",
			r.destination)
	case r.lateBacklog >= min(r.logLimit/lateBacklogShare, lateBacklogMax):
		return fmt.Sprintf("earlier late samples are still waiting for delivery to %s", r.destination)
	case r.isGroupApart: // late samples would wait for that lane and block those of all other groups
		return fmt.Sprintf("%s is behind with the live samples of this group", r.destination)
	}
	return ""
}
