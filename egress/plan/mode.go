package plan

import "time"

const (
	// A backlog is long if its first batch has waited for longAge and more than longEntries entries follow it, or if
	// 16 times as many follow it.
	longEntries, longAge = 64, time.Second
	// A batch that has waited for outageAge follows an outage, so that its series have further samples in the log.
	outageAge = 15 * time.Second
	// With newest_first, the backlog of a longer outage is overtaken, so it need not stay in the log to be regrouped.
	shortOutageMax = 5 * time.Minute
	// Delivery has stalled if no task has ended for stallMin, and for stallFactor times the slowest recent request.
	stallMin, stallFactor = 2 * time.Second, 2
	// From this average size on, sending each batch in its own request is cheaper than decoding and joining them.
	largeBatchBytes = 32 << 10
	// With more groups, a request for each would cost more after an outage than regrouping saves.
	fewGroupsMax = 16
)

// situation holds the facts from which decide chooses a mode.
type situation struct {
	// The first batch of the stretch, at the time when the planner reached it.
	age           time.Duration // negative after a clock was set back
	following     uint64        // the entries after it in the log
	followsFull   bool          // the previous stretch was full
	isReadEarly   bool          // much of the previous regrouped range is still being sent
	hasDeadline   bool          // it waits for batch_send_deadline
	isNewestFirst bool          // the lane has the live samples of a destination with newest_first

	isBacklog bool // the previous mode has called the stretch a backlog
	hasBegun  bool // the previous mode was to read it

	isFailing, isAccepting bool
	isTenantRefused        bool          // the last failure has refused or limited a tenant
	isFastLink             bool          // the link is faster than the node can regroup
	hasFewGroups           bool          // at most fewGroupsMax, all of one tenant
	hasIdleGroup           bool          // one of them has batches in the log, but no request
	hasGroupInDoubt        bool          // one of them has requests, but none was accepted since the last failure
	unfinished, inFlight   int           // the bytes of unfinished tasks, and the bytes that may be in flight
	sinceProgress, slowest time.Duration // slowest is zero before the first response

	repeatSpan     time.Duration // how far apart a request's samples of one series may be
	mayTestRepeats bool          // repeatSpan is zero, but a test may still raise it

	// The rest is known once the stretch has begun, and describes one of its groups.
	isResumed          bool // an earlier leader has regrouped the same range
	isRegroupingPaused bool // memory is short, or there are too many isolated lanes
	isFull             bool // the stretch takes no more batches
	plain              plainBatches
	fitsRequest        bool // the plain batches fit into one request, together with a waiting one
	hasUnfinished      bool // the group has a task from an earlier stretch
	hasWaiting         bool // the last such task has not begun
	ageLimit           time.Duration
}

type action uint8

const (
	awaitResponse action = iota // wait until a stall has ended or failed, and decide again
	awaitRequests               // leave a backlog in the log, because planned requests are never regrouped; decide again
	readLive                    // read the stretch, and decide again for each group
	readBacklog
	regroup      // decode the group's batches, and send the labels of each series once
	join         // put them into one request without decoding
	sendInTurn   // send them one after another without decoding
	sendBySeries // decode them, so that each waits only for the tasks with the same series
)

// mode says how to send a stretch, and why.
type mode struct {
	action       action
	reason       string
	span         time.Duration // for regroup and join: the most sample time in one request
	testsRepeats bool          // it is worth finding out whether the destination accepts repeats
}

func (m mode) waits() bool     { return m.action == awaitResponse || m.action == awaitRequests }
func (m mode) isBacklog() bool { return m.action == awaitRequests || m.action == readBacklog }

// decide chooses how to send a stretch. The planner asks at the first batch until it may read on, then at the first
// batch of each group, and finally for the batches of each group that were not regrouped. Every mode keeps each series
// in order, so only cost and delay decide.
func decide(s situation) (m mode) {
	switch {
	case !s.hasBegun:
		m = decideWaiting(s)
		m.testsRepeats = m.isBacklog() && s.mayTestRepeats && !s.isFastLink
	case s.plain.count == 0:
		m = decideRegrouping(s)
		m.testsRepeats = (s.isBacklog || s.hasDeadline) && s.mayTestRepeats && !s.isResumed
	default:
		m = decideJoining(s)
	}
	return m
}

func decideWaiting(s situation) mode {
	switch {
	case s.isLongBacklog():
	case s.isNewestFirst && s.unfinished > 0 && s.sinceProgress > shortOutageMax:
		return mode{action: readLive, reason: "a jump must not wait for the end of a regrouped range"}
	case !s.hasFewGroups, s.isTenantRefused, s.hasIdleGroup && s.isStuck():
		return mode{action: readLive, reason: "only requests show which groups are accepted"}
	case s.isStalled() && !s.isFailing && !s.isBacklog:
		// A storage without a window would count a test of repeats as a refused sample.
		return mode{action: awaitResponse, reason: "a response may only be slow"}
	case !s.isBacklog && !s.isOutage():
		return mode{action: readLive, reason: "the destination keeps up"}
	case s.isStalled():
		return mode{action: awaitRequests, reason: "responses are overdue"}
	case s.hasGroupInDoubt:
		// Regrouping now would make the other groups wait for it, if it still fails.
		return mode{action: awaitRequests, reason: "a group may not have recovered"}
	case s.mayTestRepeats && !s.isFastLink && s.unfinished > 0:
		// On a quick link, a few stretches would use up a short backlog before the test has ended.
		return mode{action: awaitRequests, reason: "the requests of an outage may be testing repeats"}
	}
	switch {
	case s.unfinished == 0:
	case s.hasIdleGroup && s.isFailing:
		return mode{action: readBacklog, reason: "a group without a request may be accepted"}
	case !s.isAccepting:
		return mode{action: awaitRequests, reason: "the destination accepts nothing"}
	case s.mayTestRepeats && !s.isFastLink && s.unfinished > s.inFlight/2:
		return mode{action: awaitRequests, reason: "a test of repeats may soon allow regrouping"}
	}
	return mode{action: readBacklog, reason: "the destination is behind"}
}

func (s situation) isLongBacklog() bool {
	hasWaited := s.age.Abs() > longAge && s.following > longEntries
	return hasWaited || s.following > 16*longEntries || s.followsFull && s.following > 2 || s.isReadEarly
}

// isOutage reports whether the stretch begins in an outage or after one, which may be too short to fill many entries.
func (s situation) isOutage() bool {
	return s.isFailing && s.unfinished > largeBatchBytes || s.age > outageAge && s.following > 2
}

// isStalled reports whether requests of some size have been without a response for much longer than usual. A link that
// drops all packets causes the first error only after a whole scrape or more. With newest_first only an error counts,
// because live samples may have to pass such a request.
func (s situation) isStalled() bool {
	isOverdue := s.slowest > 0 && s.sinceProgress > max(stallMin, stallFactor*s.slowest)
	return isOverdue && s.unfinished > largeBatchBytes && !s.isNewestFirst
}

// isStuck reports whether there are requests, and none of them gets through at present. Unlike isStalled it ignores how
// long responses take, because one request that has outlasted an outage makes that half a minute.
func (s situation) isStuck() bool {
	return s.unfinished > 0 && (s.isFailing || s.sinceProgress > stallMin)
}

// keepsGroupsApart reports whether each group needs its own requests, because any of them may be the one that hangs.
// That does not hold at a rate limit, which lets a request through now and then, and would be hit more often.
func (s situation) keepsGroupsApart() bool {
	isSuspect := s.hasGroupInDoubt || s.hasFewGroups && s.isStalled()
	return isSuspect && s.sinceProgress > stallMin && !s.isTenantRefused
}

func decideRegrouping(s situation) mode {
	switch {
	case s.isResumed:
		return mode{action: regroup, span: stretchTimeMax, reason: "an earlier leader has delivered some series"}
	case s.repeatSpan == 0:
		return mode{action: sendBySeries, reason: "repeats are not known to be accepted"}
	case s.isRegroupingPaused:
		return mode{action: sendBySeries, reason: "regrouping is paused"}
	case s.hasDeadline:
		return mode{action: regroup, span: s.repeatSpan, reason: "the stretch waits for a deadline"}
	case s.isBacklog && !s.isFastLink:
		return mode{action: regroup, span: s.repeatSpan, reason: "the link limits the delivery of a backlog"}
	}
	return mode{action: sendBySeries, reason: "the link keeps up"}
}

func decideJoining(s situation) mode {
	b, span := s.plain, s.repeatSpan
	if s.hasWaiting && s.mayTestRepeats && !s.isFastLink { // round trips are the limit, so it is worth finding out
		span = stretchTimeMax
	}
	switch {
	case span > 0 && (s.isFastLink || !s.isFull && b.timeSpan() <= span && s.fitsRequest):
		if s.ageLimit > 0 { // what it drops leaves the log only with the rest of its task
			span = min(span, s.ageLimit/10)
		}
		return mode{action: join, span: span, reason: "the link is fast, or one request is enough"}
	case b.isDecoded, s.isFull, s.hasUnfinished:
		return mode{action: sendBySeries, reason: "other series need not wait"}
	case b.count == 1:
		return mode{action: sendInTurn, reason: "there is only one batch"}
	case s.slowest == 0, s.slowest >= Linger/time.Duration(b.count):
		return mode{action: sendBySeries, reason: "a round trip for each batch would delay the next stretch"}
	case b.timeSpan() >= time.Second:
		return mode{action: sendInTurn, reason: "several scrapes need a request each anyway"}
	case b.size.Stored >= b.count*largeBatchBytes:
		return mode{action: sendInTurn, reason: "the batches are large"}
	}
	return mode{action: sendBySeries, reason: "small batches can share requests"}
}
