package refill_test

import (
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify/compare"
)

// newGapThatNeedsTwoAttempts returns a world whose servers show the last minutes of a series only once the first run has
// begun to send.
func newGapThatNeedsTwoAttempts(t *testing.T) *gapWorld {
	w := newQuarterHourGap(t).startWithGap(false)
	late := labels.FromStrings("__name__", "load", "job", "node", "instance", "db:9100")
	var hidden [2][]compare.Sample
	for i, d := range w.servers {
		k, _ := d.find(late)
		hidden[i] = d.series[k].Samples
		before := compare.Within(hidden[i], compare.Period{To: w.lossIn.To - 2*minute})
		d.series[k].Samples = append(before[:len(before):len(before)], compare.Within(hidden[i], compare.Period{From: w.lossIn.To, To: w.whole.To})...)
	}
	w.beforeStoring = func(set labels.Labels) {
		if set.Get("__name__") != "up" { // it is sent last
			return
		}
		w.beforeStoring = nil
		for i, d := range w.servers {
			for _, s := range hidden[i] {
				d.add(late, s)
			}
		}
	}
	return w
}

func TestSecondAttemptSendsWhatTheFirstHasLeft(t *testing.T) {
	w := newGapThatNeedsTwoAttempts(t)
	expect.Equal(t, "the first attempt", w.attempt(true), api.Attempt{Reason: api.RefillIncomplete, Failure: "some samples are left for the next attempt"})
	w.checkSent()
	w.sent = nil
	expect.Equal(t, "the second one", w.attempt(true).Reason, api.RefillClosed)
	expect.Equal(t, "its samples", int64(len(w.sent)), 2*minute/interval)
	w.checkSent()
}

// The comparison after a refill checks only some series of each metric, and may miss the one that the storage does not show.
func TestNoSecondAttemptSendsIfOneSampleIsNotShown(t *testing.T) {
	w := newGapThatNeedsTwoAttempts(t)
	w.options.SliceWeight = 400
	w.hides = func(set labels.Labels, s compare.Sample) bool {
		return set.Get("mode") == "idle" && set.Get("instance") == "web:9100" && s.T < w.lossIn.From+interval
	}
	expect.Equal(t, "whether later attempts only compare", w.attempt(true).HasSentAll, true)
}

func TestUnattendedRunGivesUpItsLeaseWhileItsDestinationFails(t *testing.T) {
	w := newGapWorld(t, 1).startWithGap(false)
	w.beforeStoring = func(labels.Labels) { w.cluster.isFailing.Store(true) }
	attempt := w.attempt(true)
	expect.Equal(t, "the attempt", attempt, api.Attempt{Reason: api.RefillAwaitsDelivery, HasSentAll: true})
	expect.Equal(t, "whether it has waited for less than five minutes", w.cluster.polls.Load() < 300, true)
	expect.Equal(t, "the leases", len(w.cluster.state.Leases()), 0)
}
