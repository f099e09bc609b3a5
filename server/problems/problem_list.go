package problems

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/periodic"
)

const (
	// problemBytesMax bounds the size of all texts in the list. That is enough for some hundred problems.
	problemBytesMax = 64 << 10
	// problemsOfKindMin is how many problems of each kind stay in a full list. Many silent groups must not hide a node that is down.
	problemsOfKindMin = 10
	// loggedAfter is how long a problem must last to be logged. The election of a leader causes shorter problems, which are not worth a
	// line.
	loggedAfter = 3 * time.Second
	// resolvedAfter is how long a problem must be absent before it counts as over. A new leader needs some time to find it again.
	resolvedAfter = 10 * time.Second
)

// List is the list of problems that a node shows. It remembers since when each of them lasts.
type List struct {
	shown   periodic.Latest[[]api.Problem]
	known   map[problemID]*knownProblem
	history *History // gets an event when a problem begins or ends
}

// NewList returns an empty list that adds its events to a history.
func NewList(history *History) *List {
	p := &List{known: map[problemID]*knownProblem{}, history: history}
	p.shown.Store([]api.Problem{})
	return p
}

type problemID struct{ kind, subject, effect, reason string }

// idOf returns what identifies a problem from one update to the next, even if its text changes. With another
// effect, such as rejected writes after a forecast, or with another reason, it is a new problem with its own start and
// log line.
func idOf(p *api.Problem) problemID { return problemID{p.Kind, p.Subject, p.Effect, p.Reason} }

type knownProblem struct {
	api.Problem
	last       time.Time // when the problem was last found
	isAbsent   bool      // the latest list of a leader lacks the problem
	began      bool      // the problem has lasted for loggedAfter
	logged     bool      // this node or an earlier leader has logged the problem
	loggedHere bool      // this node has; a new leader logs a problem again once it has found it itself

	// earlier is the start of the problems with other causes that this one has followed; zero if there were none.
	earlier   time.Time
	inherited time.Time // when this node took it over from an earlier leader; zero once this node has found it itself
}

// Shown returns the problems, critical ones first, then by age.
func (p *List) Shown() []api.Problem { return p.shown.Load() }

// Update replaces the list with the problems that the leader has found. logged is true if it has already logged them.
func (p *List) Update(found []api.Problem, now time.Time, logged bool) {
	for _, k := range p.known {
		k.isAbsent = true
	}
	p.show(found, now, logged)
}

// UpdateWithoutLeader replaces the list with the problems that this node has found while there is no leader. Nobody can
// check the cluster's problems then, so no known problem counts as resolved.
func (p *List) UpdateWithoutLeader(found []api.Problem, now time.Time) {
	p.show(found, now, false)
	for _, k := range p.known {
		k.last = now
	}
}

// datedKinds are the problems that pass from one source or gap to the next. Their rules date them from those that they
// are about now.
var datedKinds = []string{api.KindWithoutStandby, "group_gap", api.KindDestinationGap}

// show replaces the list. A known problem keeps the time at which it began. If the texts exceed problemBytesMax, the
// last problems of kinds that have many are omitted.
func (p *List) show(found []api.Problem, now time.Time, logged bool) {
	list := append([]api.Problem{}, found...)
	for i := range list {
		f := &list[i]
		knowsSince := slices.Contains(datedKinds, f.Kind) && !f.Since.IsZero()
		if k := p.known[idOf(f)]; k != nil && !knowsSince {
			f.Since = k.Since
		} else if f.Since.IsZero() {
			f.Since = now
		}
		f.Since = f.Since.UTC().Truncate(time.Second)
	}
	slices.SortStableFunc(list, func(a, b api.Problem) int {
		return cmp.Or(cmp.Compare(a.Severity, b.Severity), a.Since.Compare(b.Since), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Subject, b.Subject))
	})
	size, ofKind := 0, map[string]int{}
	list = slices.DeleteFunc(list, func(f api.Problem) bool {
		size += len(f.Text) + len(f.Action) + len(f.Detail) + len(f.Subject)
		ofKind[f.Kind]++
		return size > problemBytesMax && ofKind[f.Kind] > problemsOfKindMin
	})
	for _, f := range list {
		k := p.known[idOf(&f)]
		if k == nil || !f.Since.Equal(k.Since) && f.Text != k.Text { // another beginning gets its own event and log line
			k = new(knownProblem)
			p.known[idOf(&f)] = k
		}
		k.Problem, k.last, k.isAbsent, k.logged = f, now, false, k.logged || logged
	}
	p.shown.Store(list)
}

// LogChanges adds an event to the history for each problem that has begun or ended. It logs only the problems for which
// mine is true. A problem begins once it has lasted for loggedAfter, and ends once it has been absent for
// resolvedAfter. isHealthy reports whether a node or destination works again, as opposed to having been removed; only
// then does the message say that it is back.
func (p *List) LogChanges(logger *slog.Logger, now time.Time, isHealthy func(subject string) bool, mine func(api.Problem) bool) {
	for id, k := range p.known {
		absent := now.Sub(k.last)
		switch {
		case absent >= resolvedAfter:
			delete(p.known, id)
			if !k.began {
				continue
			}
			if next := p.findSuccessor(k); next != nil {
				if next.Effect == k.Effect && k.start().Before(next.start()) {
					next.earlier = k.start()
				}
				continue
			}
			lasted := k.last.Sub(k.start()).Round(time.Second)
			text := fmt.Sprintf("resolved after %s: %s", lasted, k.Text)
			if ended := k.Traits().Ended; ended != "" && isHealthy(k.Subject) {
				text = fmt.Sprintf(ended+" after %s", k.Subject, lasted)
			}
			p.history.addEvent(Event{At: k.last, Text: text})
			if k.logged && mine(k.Problem) {
				//nolint:sloglint // people read this line: the text says which node, destination or source it is about
				logger.Info(text, "kind", k.Kind, "duration", lasted)
			}
		case absent == 0 && now.Sub(k.Since) >= loggedAfter:
			if !k.began {
				k.began = true
				p.history.addEvent(Event{At: k.Since, Text: k.Text, Severity: k.Severity})
			}
			if !k.loggedHere && !k.isUnconfirmed(now) && mine(k.Problem) {
				k.logged, k.loggedHere = true, true
				level := slog.LevelWarn
				if k.Severity == api.Critical {
					level = slog.LevelError
				}
				//nolint:sloglint // as above
				logger.Log(context.Background(), level, k.Text, "kind", k.Kind, "action", k.Action)
			}
		}
	}
}

// start returns when the trouble began, for whatever cause.
func (k *knownProblem) start() time.Time { return cmp.Or(k.earlier, k.Since) }

// findSuccessor returns the problem as which another one has continued, so that its end is not a recovery, or nil. Kinds
// that end in the same way, such as a destination that is down and one that is blocked, continue each other.
func (p *List) findSuccessor(ended *knownProblem) (next *knownProblem) {
	end := ended.Traits().Ended
	for _, k := range p.known {
		isAlike := k.Kind == ended.Kind || end != "" && k.Traits().Ended == end
		if isAlike && k.Subject == ended.Subject && k.began && k.last.After(cmp.Or(next, ended).last) {
			next = k
		}
	}
	return next
}

const inheritedNote = "(Found by an earlier leader, and not confirmed yet.)"

// Inherit is called when this node becomes the leader. It keeps the previous leader's problems until this node has had
// time to detect them itself.
func (p *List) Inherit(now time.Time) {
	for _, k := range p.known {
		k.inherited = now
	}
}

// WithInherited returns found plus the inherited problems. A problem that this leader has found itself no longer counts
// as inherited. An inherited problem stays for its kind's FoundAfter, and gets a note that it is not confirmed.
func (p *List) WithInherited(found []api.Problem, now time.Time) []api.Problem {
	for i := range found {
		if k := p.known[idOf(&found[i])]; k != nil {
			k.inherited = time.Time{}
		}
	}
	all := slices.Clone(found)
	for _, k := range p.known {
		if !k.isUnconfirmed(now) {
			continue
		}
		inherited := k.Problem
		inherited.Detail = strings.TrimSpace(strings.TrimSuffix(inherited.Detail, inheritedNote))
		inherited.Detail = strings.TrimSpace(inherited.Detail + " " + inheritedNote)
		all = append(all, inherited)
	}
	return all
}

// isUnconfirmed reports whether a problem is in the list only because an earlier leader has found it.
func (k *knownProblem) isUnconfirmed(now time.Time) bool {
	return !k.isAbsent && now.Sub(k.inherited).Abs() < k.Traits().FoundAfter
}
