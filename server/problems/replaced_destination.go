package problems

import (
	"regexp"
	"slices"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/fsm"
)

// flagName matches the names of the destinations that --remote-write.url makes.
var flagName = regexp.MustCompile(`^remote-\d+$`)

// Replacement returns the destination that has taken over from old, if old was created by --remote-write.url. This
// happens when the flag is replaced by a configuration file. old can then be forgotten without loss: no node names it,
// and its whole backlog goes to the same URL under the new name.
//
// A destination that an operator has named is never replaced, because two destinations may share a URL but have
// different tenants.
func Replacement(old *fsm.Destination, all []fsm.Destination, members []cluster.NodeStatus, reports map[string]NodeReport) (string, bool) {
	if !flagName.MatchString(old.Name) || old.DeadLetter > 0 || len(old.Holds) > 0 {
		return "", false
	}
	isUnknown := func(m cluster.NodeStatus) bool { return reports[m.Name].Hashes == nil }
	if slices.ContainsFunc(members, isUnknown) || len(ConfiguredOn(old.Name, reports)) > 0 {
		return "", false
	}
	for i := range all {
		// The two counts are equal if the new destination began exactly where delivery to the old one ended.
		d := &all[i]
		if d.URL == old.URL && d.Accepted-d.Replayed == old.Backlog.Samples && len(ConfiguredOn(d.Name, reports)) == len(reports) {
			return d.Name, true
		}
	}
	return "", false
}
