package status

import (
	"maps"
	"slices"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
)

// describeStandbys adds to a group's status what has become of its standbys' samples, the group's slowest job, and its
// own targets: jobs in which each server has one target that the other does not, such as the server itself.
func describeStandbys(status *api.GroupStatus, g *fsm.Group, table *ingest.FillStatus) {
	s := &g.StandbySamples
	status.StandbySamples = api.StandbySamples{
		Sent: s.Sent(), Stored: s.Stored, Covered: s.Covered, Pending: s.Pending,
		Withheld: map[string]uint64{}, Unexamined: map[string]uint64{},
	}
	maps.Copy(status.StandbySamples.Withheld, s.Withheld)
	maps.Copy(status.StandbySamples.Unexamined, s.Unexamined)
	status.Throughput.In, status.Throughput.Out = g.Throughput()
	status.SlowestJob = api.SlowestJob{Name: table.SlowestJob, IntervalSeconds: table.SlowestInterval.Seconds()}
	for _, own := range table.OwnTargets {
		if described := api.OwnTarget(own); !slices.Contains(status.OwnTargets, described) {
			status.OwnTargets = append(status.OwnTargets, described)
		}
	}
}

// sendStandbySamples sends the metrics of a group's standbys. m has the labels of the group.
func (m scrape) sendStandbySamples(g *fsm.Group) {
	s := &g.StandbySamples
	m.counter("group_standby_samples_stored_total", "Samples of standbys that were stored as fills, in backfills or in late batches.", s.Stored)
	m.counter("group_standby_samples_covered_total", "Samples of standbys that were discarded because their series has no hole at that time.", s.Covered)
	withheld := map[string]uint64{"unsafe_fill": 0} // so that a healthy pair has the metric too
	maps.Copy(withheld, s.Withheld)
	for reason, count := range withheld {
		m.withLabel("reason", reason).counter("group_standby_samples_withheld_total",
			"Samples of standbys that are missing from the log, but were discarded because storing them could produce wrong data.", count)
	}
	for reason, count := range s.Unexamined {
		m.withLabel("reason", reason).counter("group_standby_samples_unexamined_total",
			"Samples of standbys that were discarded without a comparison with the log; may be an estimate.", count)
	}
	m.gauge("group_standby_samples_pending", "Samples in the standby buffer.", float64(s.Pending))
	in, out := g.Throughput()
	m.counter("group_samples_in_total", "Samples that all sources have sent, excluding those in the standby buffer.", in)
	m.counter("group_samples_out_total", "Samples of highlander_group_samples_in_total that were accepted for delivery.", out)
}
