package logscan_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/fixture"
	"github.com/highlander-io/highlander/ingest/logscan"
	"github.com/highlander-io/highlander/test/expect"
)

// newJob returns a job that notes the times of its batches.
func newJob(id fsm.GroupID, times *[]int64) *logscan.Job {
	return &logscan.Job{
		Group: id, Begin: func(*logscan.Entry) {}, Wants: func(*logscan.Entry) bool { return true },
		Use: func(d *logscan.Decoded) { *times = append(*times, d.Scan.Counts.MaxTime) },
	}
}

// Both groups ask at once, as after an election. The large one gets stuck after 10 MiB.
func TestSmallGroupDoesNotWaitForALargeOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const batches = 120
		log, small, large := fixture.NewLog(t), fsm.GroupID{Name: "small"}, fsm.GroupID{Name: "large"}
		log.SwitchOver(small, "a")
		log.SwitchOver(large, "a")
		var want, ofSmall, ofLarge []int64
		for at := range int64(batches) {
			log.Append(large, at, fixture.Series("m", at, "text", fixture.Noise(100<<10)))
			log.Append(small, at, fixture.Series("m", at))
			want = append(want, at)
		}
		reader, goOn := logscan.NewReader(log, log), make(chan struct{})
		smallJob, largeJob := newJob(small, &ofSmall), newJob(large, &ofLarge)
		use := largeJob.Use
		largeJob.Use = func(d *logscan.Decoded) {
			if use(d); d.Time == 100 {
				<-goOn
			}
		}
		reader.Add(largeJob)
		reader.Add(smallJob)
		done := make(chan error)
		go func() { done <- reader.Wait(t.Context(), largeJob) }()
		synctest.Wait()
		expect.NoError(t, reader.Wait(t.Context(), smallJob))

		var again []int64 // a group that asks later does not wait either
		laterJob := newJob(small, &again)
		reader.Add(laterJob)
		expect.NoError(t, reader.Wait(t.Context(), laterJob))

		close(goOn)
		expect.NoError(t, <-done)
		for name, got := range map[string][]int64{"small": ofSmall, "later": again, "large": ofLarge} {
			if !slices.Equal(got, want) {
				t.Errorf("the %s job got the batches %v, want each of %d once, in order", name, got, batches)
			}
		}
	})
}

func TestJobBeginsAtItsIndexAndSkipsWhatItDoesNotWant(t *testing.T) {
	log, other := fixture.NewLog(t), fsm.GroupID{Name: "other"}
	log.SwitchOver(fixture.Group, "a")
	log.SwitchOver(other, "a")
	log.Append(fixture.Group, 1, fixture.Series("m", 1))
	log.Append(other, 2, fixture.Series("m", 2))
	from := log.Applied()
	log.Append(fixture.Group, 3, fixture.Series("m", 3))
	log.Append(fixture.Group, 4, fixture.Series("m", 4))
	var times []int64
	job, began := newJob(fixture.Group, &times), int64(0)
	job.From = from
	job.Begin = func(e *logscan.Entry) { began = e.Time }
	job.Wants = func(e *logscan.Entry) bool { return e.Time != 3 }
	reader := logscan.NewReader(log, log)
	reader.Add(job)
	expect.NoError(t, reader.Wait(t.Context(), job))
	if began != 2 || !slices.Equal(times, []int64{4}) {
		t.Errorf("it began at %d, and got %v; want the other group's batch 2, and [4]", began, times)
	}
}
