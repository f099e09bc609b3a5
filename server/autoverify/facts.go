package autoverify

import (
	"maps"
	"slices"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/api/proof"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
)

// Facts is the input of the scheduling rules at one point in time.
type Facts struct {
	Now          time.Time
	Started      time.Time // when this node started
	Config       *config.Config
	State        *fsm.FSM
	Destinations []api.DestinationStatus
	Sites        map[fsm.GroupID]bool // the groups that are remote sites

	TenantChangedAt proof.TenantChanges
}

// proofOf returns the proof of a destination's present tenant.
func (f *Facts) proofOf(name string) *proof.Proof {
	return proof.LoadSince(f.State, name, f.TenantChangedAt.Of(name))
}

// receivesSince returns when a destination began to write to its present tenant, or 0 if that is unknown.
func (f *Facts) receivesSince(name string) int64 {
	return max(f.addedAt(name), f.TenantChangedAt.Of(name))
}

// destination returns the status of a destination. It is empty if the cluster does not know the name.
func (f *Facts) destination(name string) *api.DestinationStatus {
	for i := range f.Destinations {
		if f.Destinations[i].Name == name {
			return &f.Destinations[i]
		}
	}
	return &api.DestinationStatus{}
}

// queryable returns the destinations that the cluster knows and that have a query URL, the default one first.
func (f *Facts) queryable() (names []string) {
	for _, name := range api.QueryableDestinations(f.Config) {
		if f.destination(name).Name != "" {
			names = append(names, name)
		}
	}
	return names
}

// retryAfter is the pause after a run that has failed.
const retryAfter = 10 * time.Minute

// isWithin reports whether at, a timestamp from the replicated state, is less than d away from now. It may be in the
// future, because the clock that wrote it may have been ahead.
func (f *Facts) isWithin(d time.Duration, at int64) bool {
	return f.Now.Sub(time.UnixMilli(at)).Abs() < d
}

// storageFacts extends Facts with the refill state of one destination.
type storageFacts struct {
	*Facts
	name string
	// since is the time from which gaps of a whole group apply to this destination. It is 0 for the destination that
	// was added first, so that every gap is attempted at some destination: lagging sources may have sent it samples
	// from before it was added.
	since    int64
	attempts map[uint64]fsm.GapAttempts // by the ID of their gap
}

// storage returns the facts for refills at one destination. Old records of attempts name no destination, and
// count for the default destination. A destination that was added after another one is not responsible
// for the gaps of groups from before that time.
func (f *Facts) storage(name string) *storageFacts {
	s, names := &storageFacts{Facts: f, name: name, attempts: map[uint64]fsm.GapAttempts{}}, f.queryable()
	if len(names) > 0 && names[0] == name {
		s.attempts = f.State.GapAttempts()
	}
	maps.Copy(s.attempts, f.State.DestinationAttempts(name))
	added := f.addedAt(name)
	if slices.ContainsFunc(names, func(other string) bool { return f.addedAt(other) < added }) {
		s.since = added
	}
	return s
}

// addedAt returns when a destination was added. It returns 0 if that is unknown, or if the time is in the future
// because a clock was ahead.
func (f *Facts) addedAt(name string) int64 {
	if d, _ := f.State.Destination(name); d.Added <= f.Now.UnixMilli() {
		return d.Added
	}
	return 0
}
