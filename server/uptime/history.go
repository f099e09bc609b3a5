package uptime

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
)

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
