// Package uptime keeps the history of each destination: its outages, and the bytes that were sent to it. The leader's
// Recorder writes the history into the replicated state, so that every node can report it.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//	outage       a period of at least outageAfter in which a destination fails. It is open until it has an end
//	untried      describes a destination from which this leader has not had the outcome of any request yet
//	history      a destination's recent outages and daily totals in the replicated state (fsm.DeliveryHistory)
//	observation  what the leader sees of a destination at one moment: new sent bytes, a failure, or its end
//	record       the changes to a history that the leader has not committed yet
package uptime

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/periodic"
)

const (
	updateInterval = time.Second
	// outageAfter is how long a destination must fail to count as an outage. A failure that a quick retry fixes does
	// not count.
	outageAfter = 3 * time.Second
	// bytesInterval is how often sent bytes are written to the log. If the leader dies, the bytes since then are not
	// counted.
	bytesInterval = 15 * time.Second
	// finalCommitTimeout bounds the last commits of a leader that stops.
	finalCommitTimeout = 200 * time.Millisecond
)

// Deps is what a Recorder needs of the node.
type Deps struct {
	State  *fsm.FSM
	Status func() []egress.Status
	Sent   func() map[string]uint64 // bytes so far, by destination
	Commit func(context.Context, *fsm.HistoryOp) error
	Now    func() time.Time
	Logger *slog.Logger
}

// Recorder records the histories during one leadership.
type Recorder struct {
	deps    Deps
	counter map[string]uint64 // the result of Deps.Sent at the last look
	records map[string]*record
}

// record is what the leader knows of a destination beyond the replicated state.
type record struct {
	firstSeen, written time.Time
	sentBytes          uint64         // not in the state or in pending yet
	pending            *fsm.HistoryOp // proposed until it is committed
}

// NewRecorder returns a recorder that counts the bytes which are sent from now on.
func NewRecorder(deps Deps) *Recorder {
	return &Recorder{deps: deps, counter: deps.Sent(), records: map[string]*record{}}
}

// RunOnLeader records until ctx is done. It then tries briefly to commit the sent bytes that are not written yet.
func (r *Recorder) RunOnLeader(ctx context.Context) error {
	for range periodic.Ticks(ctx, updateInterval) {
		r.Update(ctx)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finalCommitTimeout)
	defer cancel()
	counter := r.deps.Sent()
	for name, rec := range r.records {
		r.write(ctx, name, rec, observation{now: r.deps.Now(), sentBytes: r.takeSent(name, counter)}, 0)
	}
	return nil
}

// takeSent returns how many bytes were sent to a destination since the last call for it. counter has the present totals
// of sent bytes, by destination.
func (r *Recorder) takeSent(name string, counter map[string]uint64) uint64 {
	before, now := r.counter[name], counter[name]
	r.counter[name] = now
	if now < before { // the destination was removed, and added again
		return now
	}
	return now - before
}

// Update looks at the destinations once. It commits the beginning and the end of an outage immediately, and sent bytes
// after bytesInterval.
func (r *Recorder) Update(ctx context.Context) {
	counter, now, records := r.deps.Sent(), r.deps.Now(), map[string]*record{}
	for _, s := range r.deps.Status() {
		o := observation{now: now, sentBytes: r.takeSent(s.Name, counter)}
		d, isRegistered := r.deps.State.Destination(s.Name)
		if !isRegistered || !s.Leading {
			continue
		}
		if s.IsUntried && r.deps.State.DeliveryHistory(s.Name).Since == 0 {
			continue // the time before the first request does not count as uptime
		}
		isFailing := s.Configured && (s.State == egress.Retrying || s.State == egress.Blocked)
		if from := cmp.Or(s.FailingSince, s.Since); isFailing && !from.IsZero() && now.Sub(from) >= outageAfter {
			o.failure = &fsm.Outage{From: from.UnixMilli(), Cause: truncateCause(s.Error)}
		}
		// A new leader reports a destination as up before it has tried it, so Up alone does not end an outage.
		o.isOver = !isFailing && (s.State != egress.Up || o.sentBytes > 0 && !s.IsUntried || d.Backlog.Entries == 0)
		isWorking := s.State == egress.Up && !s.IsUntried
		records[s.Name] = cmp.Or(r.records[s.Name], &record{firstSeen: now, written: now})
		interval := bytesInterval
		if isWorking && r.deps.State.DeliveryHistory(s.Name).Since == 0 {
			interval = 0 // until the first entry, the history says that the destination was not tried
		}
		r.write(ctx, s.Name, records[s.Name], o, interval)
	}
	r.records = records
}

// truncateCause shortens an error to the size that the state stores, and removes a character that the cut has split.
func truncateCause(cause string) string {
	if len(cause) > fsm.CauseBytesMax {
		cause = cause[:fsm.CauseBytesMax-len("…")] + "…"
	}
	return strings.ToValidUTF8(cause, "")
}

// write commits the changes that an observation makes to a history: immediately if an outage starts or ends, and
// otherwise once interval has passed since the last write. A command that failed earlier is retried first.
func (r *Recorder) write(ctx context.Context, name string, rec *record, o observation, interval time.Duration) {
	rec.sentBytes += o.sentBytes
	if rec.pending == nil {
		o.sentBytes = rec.sentBytes
		known := r.deps.State.DeliveryHistory(name)
		change := o.change(known)
		isDue := len(change.Outages) > 0 || o.sentBytes > 0 && o.now.Sub(rec.written).Abs() >= interval
		if !isDue {
			return
		}
		change.Since = min(cmp.Or(known.Since, rec.firstSeen.UnixMilli()), o.now.UnixMilli())
		if known.Since == 0 && o.failure != nil { // it may have begun before the first look
			change.Since = min(change.Since, o.failure.From)
		}
		rec.pending = &fsm.HistoryOp{Destination: name, DeliveryHistory: change}
		rec.sentBytes, rec.written = 0, o.now
	}
	if err := r.deps.Commit(ctx, rec.pending); err != nil && !errors.Is(err, fsm.ErrUnknown) {
		r.deps.Logger.Debug("cannot write the history of a destination into the log", "destination", name, "err", err)
		return
	}
	rec.pending = nil
}

const (
	day = 24 * 60 * 60 * 1000 // in milliseconds, like all times of a history
	// daysBefore is how many days before today a history describes.
	daysBefore = 7
)

// startOfDay returns the last midnight in UTC at or before at. Both are in Unix milliseconds.
func startOfDay(at int64) int64 { return at - at%day }

// observation is what the leader sees of a destination at one moment.
type observation struct {
	now       time.Time
	sentBytes uint64
	failure   *fsm.Outage // not nil if the destination has been failing for long enough
	isOver    bool        // any open outage has ended
}

// change returns the days and outages of a history that the observation changes. A failure opens an outage. When the
// outage ends, its downtime is divided among the days that it spans, and it counts as an outage of the day on which it
// ends. Sent bytes are added to the current day.
func (o observation) change(h fsm.DeliveryHistory) (change fsm.DeliveryHistory) {
	now := o.now.UnixMilli()
	changeDay := func(start int64, do func(*fsm.DeliveryDay)) {
		d := findDay(h.With(change), start)
		do(&d)
		change = change.With(fsm.DeliveryHistory{Days: []fsm.DeliveryDay{d}})
	}
	switch outage, isOpen := OpenOutage(h); {
	case !isOpen && o.failure != nil:
		outage = *o.failure
		if n := len(h.Outages); n > 0 { // the clock of an earlier leader may differ, and no time counts twice
			outage.From = min(max(outage.From, h.Outages[n-1].To), now)
		}
		change.Outages = []fsm.Outage{outage}
	case isOpen && o.isOver:
		outage.To = max(now, outage.From)
		change.Outages = []fsm.Outage{outage}
		today := startOfDay(now)
		for start := max(startOfDay(outage.From), today-daysBefore*day); start <= today; start += day {
			changeDay(start, func(d *fsm.DeliveryDay) { d.Down += overlap(outage, start) })
		}
		changeDay(today, func(d *fsm.DeliveryDay) {
			d.Outages++
			if length(outage) >= length(d.Longest) {
				d.Longest = outage
			}
		})
	}
	if o.sentBytes > 0 {
		changeDay(startOfDay(now), func(d *fsm.DeliveryDay) { d.SentBytes += o.sentBytes })
	}
	return change
}

// findDay returns the record of the day that begins at start, or an empty one for that day.
func findDay(h fsm.DeliveryHistory, start int64) fsm.DeliveryDay {
	if i := slices.IndexFunc(h.Days, func(d fsm.DeliveryDay) bool { return d.Start == start }); i >= 0 {
		return h.Days[i]
	}
	return fsm.DeliveryDay{Start: start}
}

// OpenOutage returns the outage that has not ended, if there is one.
func OpenOutage(h fsm.DeliveryHistory) (outage fsm.Outage, isOpen bool) {
	if i := slices.IndexFunc(h.Outages, func(o fsm.Outage) bool { return o.To == 0 }); i >= 0 {
		return h.Outages[i], true
	}
	return outage, false
}

// length returns the duration of an outage that has ended, in milliseconds.
func length(o fsm.Outage) int64 { return o.To - o.From }

// overlap returns how much of an outage lies within the day that begins at start.
func overlap(o fsm.Outage, start int64) int64 { return max(0, min(o.To, start+day)-max(o.From, start)) }

// Describe returns the history of a destination up to at, for today and the seven days before: the uptime, outages and
// sent bytes of each day, and the overall uptime and longest outage. An open outage counts as if it ended now. A
// history without a start (Since) means that no request was tried yet.
func Describe(name string, h fsm.DeliveryHistory, at time.Time) api.DestinationHistory {
	now := at.UnixMilli()
	since, isEmpty := now, h.Since == 0
	if !isEmpty {
		since = min(now, max(h.Since, startOfDay(now)-daysBefore*day))
	}
	open, isOpen := OpenOutage(h)
	h = h.With(observation{now: at, isOver: true}.change(h)) // an outage that lasts counts up to now
	describe := func(o fsm.Outage) api.Outage {
		return api.Outage{
			From: time.UnixMilli(o.From).UTC(), Seconds: float64(length(o)) / 1000, Cause: o.Cause,
			Ongoing: isOpen && o.From == open.From,
		}
	}
	result := api.DestinationHistory{Name: name, Since: time.UnixMilli(since).UTC(), Outages: []api.Outage{}, NotTried: isEmpty}
	var down int64
	for start := startOfDay(since); start <= now; start += day {
		d := findDay(h, start)
		result.Days = append(result.Days, api.DeliveryDay{
			Date: time.UnixMilli(start).UTC().Format(time.DateOnly), SentBytes: d.SentBytes, Outages: d.Outages,
			DownSeconds: float64(d.Down) / 1000, Uptime: uptime(d.Down, overlap(fsm.Outage{From: since, To: now}, start)),
		})
		down, result.OutageCount = down+d.Down, result.OutageCount+d.Outages
		if longest := describe(d.Longest); d.Outages > 0 && (result.Longest == nil || longest.Seconds > result.Longest.Seconds) {
			result.Longest = &longest
		}
	}
	result.Uptime = uptime(down, now-since)
	for _, o := range h.Outages {
		if o.To >= since && o.From <= now {
			result.Outages = append(result.Outages, describe(o))
		}
	}
	return result
}

// uptime returns the part of span that was not downtime, from 0 to 1.
func uptime(down, span int64) float64 { return max(0, 1-float64(down)/float64(max(1, span))) }

// Handler responds with the history of the destination that the query names.
func Handler(state *fsm.FSM, now func() time.Time) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name := r.URL.Query().Get("name")
		var names []string
		for _, d := range state.Destinations() {
			names = append(names, d.Name)
		}
		fail := func(status int, format string, args ...any) {
			api.Respond(w, status, map[string]string{"error": fmt.Sprintf(format, args...)})
		}
		switch {
		case len(names) == 0:
			fail(http.StatusNotFound, "this node has no destinations: `highlander status` shows why")
		case !slices.Contains(names, name):
			fail(http.StatusNotFound, "unknown destination %q: want one of: %s", name, strings.Join(names, ", "))
		default:
			api.Respond(w, http.StatusOK, Describe(name, state.DeliveryHistory(name), now()))
		}
	})
}
