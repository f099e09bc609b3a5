package api

import (
	"fmt"

	"github.com/highlander-io/highlander/internal/humanize"
)

// StandbySamples says what has become of the samples that a group's standbys have sent. Sent is the sum of the others.
type StandbySamples struct {
	Sent       uint64            `json:"sent"`
	Stored     uint64            `json:"stored"`
	Covered    uint64            `json:"covered"`    // the log has their series, with no hole at that time
	Withheld   map[string]uint64 `json:"withheld"`   // by reason; not in the log, but storing them could be wrong
	Unexamined map[string]uint64 `json:"unexamined"` // by reason; these may be estimates
	Pending    uint64            `json:"pending"`    // in the standby buffer
}

// Throughput compares the samples that all sources have sent with those that were accepted for the destinations. It
// leaves out those that are pending.
type Throughput struct {
	In  uint64 `json:"in"`
	Out uint64 `json:"out"`
}

// OwnTarget is a job in which the current source and a standby each have one target that the other has not.
type OwnTarget struct {
	Job       string `json:"job"`
	OfCurrent string `json:"of_current"` // its instance
	OfStandby string `json:"of_standby"`
}

// SumThroughput adds up the throughput of groups for display. It counts pending samples, which are still in the standby
// buffer, as incoming, because nearly all of them will turn out to duplicate the current source's. Without them, a new
// pair would appear to save nothing.
func SumThroughput(groups ...GroupStatus) (sum Throughput) {
	for i := range groups {
		sum.In += groups[i].Throughput.In + groups[i].StandbySamples.Pending
		sum.Out += groups[i].Throughput.Out
	}
	return sum
}

// Saved returns the share of the samples that did not have to be sent to the destinations, such as "49 %".
func (t Throughput) Saved() string {
	return fmt.Sprintf("%.0f %%", 100*float64(t.In-t.Out)/float64(max(1, t.In)))
}

func (t Throughput) String() string {
	return fmt.Sprintf("%s came in, %s were kept for delivery: %s saved", humanize.Count(t.In, "sample"), humanize.Number(t.Out), t.Saved())
}
