package problems

import (
	"cmp"
	"time"

	"github.com/highlander-io/highlander/api"
)

// This file decides whether a silent source leaves its group with fewer sources than usual. That is not the case if the
// source was the only server, and was replaced by a pod with a different name.

const (
	// A silent source is reported for as long as it had been sending alongside another source, but for at least
	// missedMin. If they had been sending together for regularAfter or longer, it is reported for missedMax.
	regularAfter = 24 * time.Hour
	missedMax    = 7 * 24 * time.Hour
	missedMin    = 10 * time.Minute
	// handoverMax is how long the old and the new pod of one server may both send during a rolling update.
	handoverMax = 5 * time.Minute
)

// pairing says how long a source was sending alongside another source, and how long the group had only one source
// before that.
type pairing struct{ together, alone time.Duration }

// isUsual reports whether the group usually has both sources. That is the case if they sent together for longer than a
// rolling update takes, or at least as long as the group had only one source before. Otherwise one probably just
// replaced the other, and its silence is no problem.
func (p pairing) isUsual() bool {
	return p.together >= handoverMax || p.together > 0 && p.together >= p.alone
}

// isMissed reports whether a silent source should be reported. survivor is a source that still sends, or nil. A pod
// that was replaced under a new name must not remain a problem. So a source is reported only if it usually sent
// alongside another source (isUsual), and only for a time that grows with how long it did. That duration comes from the
// times of their requests, or from the replicated counters if they show a longer one. Without a survivor, the source's
// own time of sending counts.
func (l *Observation) isMissed(g *api.GroupStatus, silent, survivor *api.SourceStatus) bool {
	if silent.LastRequestAt.IsZero() {
		return l.isMissedSinceRestart(g, silent, survivor)
	}
	silence := l.Now.Sub(silent.LastRequestAt)
	if survivor == nil {
		active := silent.LastRequestAt.Sub(silent.FirstRequestAt)
		return active > 0 && silence <= reportedFor(active)
	}
	p := observedPairing(g, silent)
	if counted, isKnown := l.countedPairing(g, silent, survivor); isKnown && counted.together >= handoverMax {
		p.together = max(p.together, counted.together) // the times of requests reach back only to the last restart
	} else {
		p.alone = max(p.alone, counted.alone)
	}
	return p.isUsual() && silence <= reportedFor(p.together)
}

// isMissedSinceRestart reports whether a source that has sent nothing since all nodes were restarted should be reported
// as silent. survivor is a source of the group that still sends, or nil. The times of the silent source's requests are
// lost, so its silence is measured from the survivor's first request, or from the start of this node. If the counters
// show how long the two sent together, it is reported only if it was a usual member of the group, and for a time that
// grows with how long it was one.
func (l *Observation) isMissedSinceRestart(g *api.GroupStatus, silent, survivor *api.SourceStatus) bool {
	if l.Now.Sub(g.NewestSampleAt) > missedMax { // the whole group has been gone for long
		return false
	}
	if survivor == nil {
		return l.Now.Sub(l.Started) >= api.SilentAfter
	}
	silence := l.Now.Sub(cmp.Or(survivor.FirstRequestAt, l.Started))
	if silence < api.SilentAfter {
		return false
	}
	p, isKnown := l.countedPairing(g, silent, survivor)
	if !isKnown { // a request is discarded only if another source has covered it
		return silence <= missedMax && (g.Standby.Backfilled == 0 || g.Standby.Discarded > 0)
	}
	return p.isUsual() && silence <= reportedFor(p.together)
}

// reportedFor returns for how long a silent source is reported, given how long it had been sending with its group.
func reportedFor(together time.Duration) time.Duration {
	if together >= regularAfter {
		return missedMax
	}
	return max(together, missedMin)
}

// observedPairing returns the longest time for which a source has sent beside another one, by the times of their
// requests. The other one may be silent too: both pods of a pair may have been replaced, and only one has come up.
func observedPairing(g *api.GroupStatus, s *api.SourceStatus) (longest pairing) {
	for i := range g.Sources {
		other := &g.Sources[i]
		if other == s || other.LastRequestAt.IsZero() {
			continue
		}
		together := min(s.LastRequestAt.Sub(s.FirstRequestAt), other.LastRequestAt.Sub(other.FirstRequestAt),
			s.LastRequestAt.Sub(other.FirstRequestAt), other.LastRequestAt.Sub(s.FirstRequestAt))
		if together > longest.together {
			longest = pairing{together, s.FirstRequestAt.Sub(other.FirstRequestAt).Abs()}
		}
	}
	return longest
}

// countedPairing estimates how long silent and survivor sent together, and how long the group had only one source
// before. It uses the replicated counters, which survive a restart, and converts samples to time at the group's current
// rate. A source is a standby only while another one sends, so its time as a standby is the time together. isKnown is
// false before the rate is known, or if the standbys' samples have not been counted.
func (l *Observation) countedPairing(g *api.GroupStatus, silent, survivor *api.SourceStatus) (p pairing, isKnown bool) {
	if g.AcceptedPerSecond <= 0 || g.Standby.Requests > 0 && g.StandbySamples.Sent == 0 {
		return p, false
	}
	timeFor := func(samples float64) time.Duration {
		return time.Duration(min(samples/g.AcceptedPerSecond, missedMax.Seconds()) * float64(time.Second))
	}
	samplesPerRequest := float64(g.StandbySamples.Sent) / float64(max(g.Standby.Requests, 1))
	for _, s := range []*api.SourceStatus{silent, survivor} {
		asStandby := timeFor(float64(s.StandbyRequests) * samplesPerRequest)
		if s.Received > s.Filled { // before it took over, it was the standby of a stopped source
			asStandby -= max(time.Duration(l.Config.Sources.FailoverTimeout), timeFor(backfilledOf(g, s.Name)))
		}
		p.together = max(p.together, asStandby)
	}
	var earlier uint64
	for i := range g.Sources {
		if s := &g.Sources[i]; s != survivor {
			earlier += s.Received
		}
	}
	p.alone = timeFor(float64(earlier)) - p.together
	return p, true
}

// backfilledOf returns how many samples a source had sent as a standby that no other source had delivered. With long or
// unknown intervals, a replaced pod counts as silent only after minutes, and its successor is a standby until then.
func backfilledOf(g *api.GroupStatus, source string) (samples float64) {
	for _, change := range g.Switchovers {
		if change.To == source {
			samples += float64(change.Backfilled)
		}
	}
	return samples
}
