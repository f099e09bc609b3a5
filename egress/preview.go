package egress

import (
	"context"

	"github.com/highlander-io/highlander/egress/client"
)

// NewURL is a destination whose backlog a reload sends to another URL.
type NewURL struct {
	Destination    string
	URL            string // without credentials
	WaitingSamples uint64
	AwaitsLeader   bool // another node leads, and has not recorded this URL yet
}

// MovedSeries is a destination whose backlog has series that have moved to other destinations.
type MovedSeries struct {
	Destination string
	To          []string
}

// Preview returns what Reload would do to the backlogs.
func (e *Egress) Preview(ctx context.Context, list []Destination) (newURLs []NewURL, moves []MovedSeries) {
	next := map[string]*target{}
	for _, d := range list {
		next[d.Name] = newTarget(d)
	}
	e.mu.Lock()
	running, isLeading := e.targets, e.leading
	e.mu.Unlock()
	u := e.readRegistry().compare(next, nil)
	history := u.history(e.options.State.Changes(), u.changes())
	for i := range list {
		name := list[i].Name
		d, to := u.before[name], next[name]
		if d == nil {
			continue
		}
		formerURL := d.URL // of a destination that is renamed, or put back into the file
		if t := running[d.Name]; t != nil {
			formerURL = t.public
		}
		if to.public != formerURL {
			newURLs = append(newURLs, NewURL{name, client.HideKeys(to.public), d.Backlog.Samples, !isLeading && d.URL != to.public})
		}
		if d.URL != to.public || e.options.LacksBacklog {
			continue
		}
		if takers := e.findTakers(ctx, movedBacklog{name, d, to.WriteRelabelConfigs, history.Find(name)}); len(takers) > 0 {
			moves = append(moves, MovedSeries{name, takers})
		}
	}
	return newURLs, moves
}
