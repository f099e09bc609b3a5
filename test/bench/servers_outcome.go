package main

import (
	"fmt"
	"math"
	"slices"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"
	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// shareTolerance allows for the scrapes at both ends of a run, which only one server has or a deduplication leaves out.
const shareTolerance = 0.05

// sampleCounts are those of a sink. Samples are distinct if their labels or their times differ.
type sampleCounts struct{ all, distinct int }

// countDistinct decodes and forgets the requests that the sink has kept.
func (k *sink) countDistinct(s *harness.Stage) sampleCounts {
	k.mu.Lock()
	bodies := k.pending
	k.pending = nil
	k.mu.Unlock()
	var hashes []uint64
	for _, body := range bodies {
		var request prompb.WriteRequest
		raw, err := snappy.Decode(nil, body)
		expect.NoError(s, err, request.Unmarshal(raw))
		for _, series := range request.Timeseries {
			var ofLabels uint64 // a sum, because vmagent need not keep their order
			for _, label := range series.Labels {
				ofLabels += xxh3.HashStringSeed(label.Value, xxh3.HashString(label.Name))
			}
			for _, sample := range series.Samples {
				hashes = append(hashes, ofLabels+uint64(sample.Timestamp))
			}
		}
	}
	slices.Sort(hashes)
	return sampleCounts{all: len(hashes), distinct: len(slices.Compact(hashes))}
}

// checkShare prints what a competitor has passed on of the pair's samples. With another share than its own, it has
// done another job than its name says, and its CPU time means nothing.
func checkShare(s *harness.Stage, c competitor, got sampleCounts, sent int) {
	share := float64(got.distinct) / float64(sent)
	fmt.Printf("    %d samples at the storage, %d distinct: %.3f of what the pair sent\n", got.all, got.distinct, share)
	if math.Abs(share-c.share) > shareTolerance {
		s.Errorf("%s has passed on %.3f of the pair's samples, want %.2f", c.name, share, c.share)
	}
}

// describeStandbyUse says what a cluster has stored of standbys so far. It is empty for vmagent.
func describeStandbyUse(sys system) string {
	if sys.cluster == nil {
		return ""
	}
	var filled, backfilled, switchovers uint64
	for _, g := range sys.cluster.Status().Groups {
		for _, source := range g.Sources {
			filled += source.Filled
		}
		for _, change := range g.Switchovers {
			if change.From != "" { // the first source has replaced none
				switchovers++
				backfilled += change.Backfilled
			}
		}
	}
	return fmt.Sprintf("%d fills, %d switchovers with %d backfilled", filled, switchovers, backfilled)
}
