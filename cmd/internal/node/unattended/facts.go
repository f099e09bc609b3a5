package unattended

import (
	"time"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
)

// Facts are those of one moment.
type Facts struct {
	Now          time.Time
	Started      time.Time // when this node started
	Config       *config.Config
	State        *fsm.FSM
	Destinations []api.DestinationStatus
}

// destination returns the one that the section verify is about. It is empty if the cluster has none such.
func (f *Facts) destination() *api.DestinationStatus {
	name := f.Config.Verify.Destination
	if name == "" && len(f.Config.RemoteWrite) == 1 {
		name = f.Config.RemoteWrite[0].Name
	}
	for i := range f.Destinations {
		if f.Destinations[i].Name == name {
			return &f.Destinations[i]
		}
	}
	return &api.DestinationStatus{}
}

// retryAfter is the pause after a run that has failed.
const retryAfter = 10 * time.Minute

// isWithin says whether a time of the state is less than a duration ago. The clock that wrote it may have been ahead.
func (f *Facts) isWithin(d time.Duration, at int64) bool {
	return f.Now.Sub(time.UnixMilli(at)).Abs() < d
}
