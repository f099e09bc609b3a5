package problems

import (
	"fmt"
	"hash/fnv"
	"regexp"
	"slices"
	"strings"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/egress"
)

// causeOf returns a value for api.Problem.Cause. situation names the case of a rule, and facts are whatever else must
// be equal for one problem to stand for another, such as the figures in its advice. The facts are hashed, because
// they may be long.
func causeOf(situation string, facts ...string) string {
	hash := fnv.New64a()
	_, _ = fmt.Fprintf(hash, "%q", facts) // a hash never fails
	return fmt.Sprintf("%s-%x", situation, hash.Sum64())
}

// figures matches numbers, such as ports and durations. Its group keeps the status of a failed HTTP request.
var figures = regexp.MustCompile(`\b([45]\d\d)\b|\d+`)

// commonPart returns an error without the parts that differ between the destinations of one storage: the destination's
// name and URL, and figures.
func (l *Observation) commonPart(err, destination string) string {
	if i := slices.IndexFunc(l.Destinations, func(d egress.Status) bool { return d.Name == destination }); i >= 0 {
		err = strings.ReplaceAll(err, l.Destinations[i].URL, "")
	}
	return figures.ReplaceAllString(api.ReplaceName(err, destination, "", -1), "$1")
}

// restartFirst returns an action that advises changing a configuration key. If the operator has already changed the
// key, and that needs a restart, the result first advises the restart.
func (l *Observation) restartFirst(key, action string) string {
	if !slices.Contains(l.AwaitingRestart, key) {
		return action
	}
	return fmt.Sprintf("Restart %s, so that its new %s takes effect. If that is not enough: %s", l.Self, key, action)
}
