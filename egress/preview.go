package egress

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/internal/humanize"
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

// Effects is what a reload does to the backlogs.
type Effects struct {
	NewURLs  []NewURL
	Moved    []MovedSeries
	Warnings []string
}

// Preview returns the effects that Reload would have.
func (e *Egress) Preview(ctx context.Context, list []Destination) (effects Effects) {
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
		isNewURL := d.URL != to.public
		if t := running[d.Name]; t != nil { // the leader may already have recorded a new URL, or exchanged two names
			isRunning := slices.ContainsFunc(slices.Collect(maps.Values(running)), func(t *target) bool { return t.hasAccountOf(d) })
			isNewURL = t.public != to.public && (isNewURL || !isRunning)
		}
		if isNewURL {
			awaitsLeader := !isLeading && d.URL != to.public
			effects.NewURLs = append(effects.NewURLs, NewURL{name, client.HideKeys(to.public), d.Backlog.Samples, awaitsLeader})
		}
		if d.URL != to.public || e.options.LacksBacklog {
			continue
		}
		if takers := e.findTakers(ctx, movedBacklog{name, d, to.WriteRelabelConfigs, history.Find(name)}); len(takers) > 0 {
			effects.Moved = append(effects.Moved, MovedSeries{name, takers})
		}
	}
	for _, freed := range u.freeNames {
		if d, _ := e.options.State.Destination(freed.FormerName); d.Backlog.Samples > 0 && slices.Contains(u.Unconfigured, freed.Name) {
			effects.Warnings = append(effects.Warnings, fmt.Sprintf("%s now has the settings of another destination, so its %s stay undelivered, as %s",
				humanize.Name(d.Name), humanize.Count(d.Backlog.Samples, "waiting sample"), humanize.Name(freed.Name)))
		}
	}
	return effects
}
