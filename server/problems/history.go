package problems

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

const (
	// HistoryLength is how far back the plots of the status page go.
	HistoryLength = 6 * time.Hour
	// historyInterval is the time between two points of a plot.
	historyInterval = 15 * time.Second
	// behindAfter says when a destination is behind: its backlog is older than this, and has not become smaller during this time.
	behindAfter = 5 * time.Minute
	eventsMax   = 100
)

// History remembers the backlogs and events that the status page shows. Each node has a history of its own, so a change of leader loses
// nothing. A node that starts copies the leader's history.
type History struct {
	mu    sync.Mutex
	noted time.Time // when points were last added
	past  Past
}

// Past is the content of a history at one moment. A node sends it to another node that starts. Elements of its slices never change, so it
// can be read without a lock.
type Past struct {
	Backlogs map[string][]Point `json:"backlogs"` // by destination, the oldest point first
	Events   []Event            `json:"events"`
}

// Point is a destination's backlog at one time.
type Point struct {
	At      time.Time `json:"at"`
	Samples uint64    `json:"samples"`
	Bytes   uint64    `json:"bytes"`
}

// Event is one line in the list of events on the status page.
type Event struct {
	At       time.Time `json:"at"`
	Text     string    `json:"text"`
	Severity string    `json:"severity,omitempty"` // empty for the end of a problem, and for a switchover
}

// Read returns the content of the history at this moment.
func (h *History) Read() Past {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.past
}

// AddPoints records the present backlog of each destination for the plots of the status page, at most once per
// historyInterval. It forgets points older than HistoryLength, and destinations that no longer exist.
func (h *History) AddPoints(destinations []fsm.Destination, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if now.Sub(h.noted).Abs() < historyInterval {
		return
	}
	h.noted = now
	backlogs := make(map[string][]Point, len(destinations))
	for _, d := range destinations {
		points := h.past.Backlogs[d.Name]
		for len(points) > 0 && now.Sub(points[0].At).Abs() > HistoryLength {
			points = points[1:]
		}
		backlogs[d.Name] = append(points, Point{now.UTC(), d.Backlog.Samples, d.Backlog.Bytes})
	}
	h.past.Backlogs = backlogs
}

// AddNote adds a line to the status page's list of events that is not the start or end of a problem.
func (h *History) AddNote(at time.Time, text string) { h.addEvent(Event{At: at, Text: text}) }

// addEvent adds an event unless the history has it already. A node that has copied the leader's history finds the same problems itself.
func (h *History) addEvent(next Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !slices.ContainsFunc(h.past.Events, func(e Event) bool { return e.At.Equal(next.At) && e.Text == next.Text }) {
		events := append(h.past.Events, next)
		h.past.Events = events[max(0, len(events)-eventsMax):]
	}
}

// AddOlderHistory adds those points and events of another node's history that are older than this node's first ones.
func (h *History) AddOlderHistory(p Past) {
	h.mu.Lock()
	defer h.mu.Unlock()
	backlogs := map[string][]Point{}
	maps.Copy(backlogs, p.Backlogs)
	for name, own := range h.past.Backlogs {
		earlier := slices.DeleteFunc(p.Backlogs[name], func(p Point) bool { return len(own) > 0 && !p.At.Before(own[0].At) })
		backlogs[name] = append(earlier, own...)
	}
	earlier := slices.DeleteFunc(p.Events, func(e Event) bool { return len(h.past.Events) > 0 && !e.At.Before(h.past.Events[0].At) })
	h.past = Past{backlogs, append(earlier, h.past.Events...)}
}

// backlogHasShrunk reports whether the backlog of a destination is smaller than it was behindAfter ago. It is also true
// if the earlier size is not known, so that a destination is not reported as too slow without evidence.
func (p Past) backlogHasShrunk(destination string, samples uint64, now time.Time) bool {
	for _, p := range p.Backlogs[destination] {
		if now.Sub(p.At) <= behindAfter+historyInterval && now.Sub(p.At) >= behindAfter-historyInterval {
			return samples < p.Samples
		}
	}
	return true
}

// backlogHasGrownSince reports whether the backlog of a destination is larger than at the first point after a time. It
// is false while there is no such point.
func (p Past) backlogHasGrownSince(destination string, samples uint64, since time.Time) bool {
	points := p.Backlogs[destination]
	i := slices.IndexFunc(points, func(p Point) bool { return p.At.After(since) })
	return i >= 0 && samples > points[i].Samples
}

// StartTime returns the time of the oldest recorded backlog size, where the plots begin, or now if there is none.
func (p Past) StartTime(now time.Time) time.Time {
	for _, points := range p.Backlogs {
		if len(points) > 0 && points[0].At.Before(now) {
			now = points[0].At
		}
	}
	return now
}
