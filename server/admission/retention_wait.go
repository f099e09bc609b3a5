package admission

import (
	"cmp"
	"math/bits"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// usualWait is how long a sample may wait for delivery without extending the retention.
const usualWait = 5 * time.Second

// backlogWaits remembers how long recently delivered samples had waited in a backlog.
//
// The state releases entries by the time of their acceptance. With a retention of one hour, the backlog of a three-hour
// outage would leave the log on delivery. So the leader commits a duration of four hours, for the next hour.
//
// All times are in milliseconds, by the log's clock.
type backlogWaits struct {
	oldestAt, oldestWait int64           // when the oldest undelivered entry was accepted, and its wait at the last call
	deliveredAt          map[int64]int64 // by rounded wait: when such an entry was last delivered
}

// extend returns how long the log must keep entries after accepting them, so that they stay for retention after their
// delivery.
func (w *backlogWaits) extend(retention int64, present fsm.Retained, now int64) int64 {
	if w.deliveredAt == nil { // the previous leader may just have delivered a backlog
		w.deliveredAt = map[int64]int64{present.Duration - retention: now}
	}
	if retention == 0 || now == 0 { // the log has no clock before its first batch
		clear(w.deliveredAt)
		w.oldestAt, w.oldestWait = 0, 0
		return retention
	}
	usual := max(usualWait.Milliseconds(), retention/retentionSlack)
	oldestAt := cmp.Or(present.WaitingSince, now)
	if oldestAt != w.oldestAt && w.oldestWait > usual {
		w.deliveredAt[roundUp(w.oldestWait)] = now
	}
	w.oldestAt = oldestAt
	w.oldestWait = now - oldestAt

	duration := retention
	if w.oldestWait > usual { // the backlog may be delivered before the next call, after a jump of the clock
		duration = max(retention, roundUp(w.oldestWait+fsm.ClockJumpMax.Milliseconds()))
	}
	for wait, at := range w.deliveredAt {
		if now-at >= retention {
			delete(w.deliveredAt, wait)
			continue
		}
		w.deliveredAt[wait] = min(at, now) // the clock may have been set back
		duration = max(duration, retention+wait)
	}
	return duration
}

// roundUp adds at most an eighth, so that a growing wait causes few entries in the log.
func roundUp(ms int64) int64 { return ms | (1<<bits.Len64(uint64(ms)>>4) - 1) }
