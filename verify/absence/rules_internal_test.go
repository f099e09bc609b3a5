package absence

import (
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify/compare"
)

var (
	stored  = sideRecord{isStored: true}
	unseen  = sideRecord{} // no server has the series there
	dropped = sideRecord{isLeftOut: true}
	// Other series of the metric are dropped there.
	storedAmongDropped = sideRecord{isStored: true, isPartlyStored: true}
	unseenAmongDropped = sideRecord{isPartlyStored: true}
)

var testGap = compare.Period{From: 100 * minute, To: 115 * minute}

// bucket returns the record of a series that is absent throughout the gap.
func bucket(sides ...sideRecord) *record {
	series := &compare.Series{Own: labels.FromStrings("__name__", "wait_bucket", "le", "1")}
	return &record{Absence: &compare.Absence{Series: series, Lacking: testGap}, isDoubtful: true, isJudgedBySides: true, sides: sides}
}

func (r *record) with(changes ...func(*record)) *record {
	for _, change := range changes {
		change(r)
	}
	return r
}

func atBothEdges(r *record)   { r.isDoubtful, r.isJudgedBySides = false, false }
func resumed(r *record)       { r.isResumed = true }
func resumedInJob(r *record)  { r.isBucketResumed = true }
func beforeLoss(r *record)    { r.isStoredBeforeLoss = true }
func afterRestart(r *record)  { r.isStoredAfterRestart = true }
func onlyAfterGap(r *record)  { r.Lacking = compare.Period{From: testGap.To, To: testGap.To + minute} }
func unattended(g *gapRecord) { g.isUnattended = true }
func dismissed(g *gapRecord)  { g.isDismissed = true }
func emptied(g *gapRecord)    { g.hasSideBefore = false }
func lackEnded(g *gapRecord)  { g.hasRecoveredSeries = true }
func recent(g *gapRecord)     { g.mayStillResume = true }
func delayed(g *gapRecord)    { g.delay = compare.Delay{Min: 10 * minute, Max: 10 * minute} }

// Each case shows the verdict on the first record, with its period in seconds from the beginning of the gap.
func TestRulesForAGap(t *testing.T) {
	type gap []func(*gapRecord)
	const edges, sides = "-45..945", "-180..1080"
	const sent = "missing stored_beside_gap " + edges
	for _, c := range []struct {
		name   string
		gap    gap
		family family
		want   string
	}{
		{"stored at both edges", nil, family{bucket().with(atBothEdges)}, ""},
		{"stored on both sides", gap{unattended}, family{bucket(stored, stored)}, sent},
		{"a pod that lives within the gap", nil, family{bucket(unseen, unseen)}, sent},
		{"no side", nil, family{bucket()}, "absent nothing_beside_gap " + sides},
		{"no side before", gap{emptied}, family{bucket(stored)}, sent},
		{"no side before, unattended", gap{emptied, unattended}, family{bucket(stored)}, "absent nothing_before_gap " + sides},

		{"dropped on one side", nil, family{bucket(stored, dropped)}, "left_out filtered " + sides},
		{"a new pod behind a filter", nil, family{bucket(unseenAmongDropped, stored)}, "left_out partly_filtered " + sides},
		{"an ending pod that the filter let pass", nil, family{bucket(storedAmongDropped, unseenAmongDropped)}, sent},
		{"an ending pod and a new filter", nil, family{bucket(stored, unseenAmongDropped)}, "left_out partly_filtered " + sides},
		{
			"an ending pod and a changed filter", gap{lackEnded}, family{bucket(storedAmongDropped, unseenAmongDropped)},
			"left_out partly_filtered " + sides,
		},

		{"a stuck shard", nil, family{bucket(dropped, stored).with(resumed)}, "missing stopped_early " + edges},
		{"a stuck shard, unattended", gap{unattended}, family{bucket(dropped, stored).with(resumed)}, "absent stopped_early " + sides},
		{"a stuck shard, dismissed", gap{dismissed}, family{bucket(dropped, stored).with(resumed)}, "skipped dismissed_gap " + sides},
		{"a hole after the gap", nil, family{bucket(stored, dropped).with(resumed, onlyAfterGap)}, "left_out filtered " + sides},
		{
			"a stuck bucket of a pod that ends", nil, family{bucket(dropped, unseen).with(resumedInJob), bucket(stored, unseen)},
			"missing stopped_early " + edges,
		},
		{"that bucket, if nothing else is sent", nil, family{bucket(dropped, unseen).with(resumedInJob)}, "left_out filtered " + sides},

		{"a new bucket", nil, family{bucket(unseen, unseen), bucket(stored, stored)}, "absent other_buckets " + sides},
		{"an ending bucket and a new filter", nil, family{bucket(stored, unseenAmongDropped), bucket(stored, stored)}, "absent other_buckets " + sides},
		{"the other buckets", nil, family{bucket(stored, stored), bucket(unseen, unseen)}, sent},
		{"the other buckets, unattended", gap{unattended}, family{bucket(stored, stored), bucket(unseen, unseen)}, "absent partial_histogram " + sides},
		{
			"the buckets beside a stuck one, unattended", gap{unattended}, family{bucket(stored, stored), bucket(dropped, stored).with(resumed)},
			"absent partial_histogram " + sides,
		},

		{"a delay", gap{delayed}, family{bucket().with(atBothEdges)}, "missing delayed_loss -645..345"},
		{
			"a delay and a restart", gap{delayed, unattended}, family{bucket(stored, dropped).with(beforeLoss, afterRestart)},
			"missing skipped_by_restart -645..945",
		},
		{"that restart was just now", gap{delayed, recent}, family{bucket(stored, dropped).with(beforeLoss)}, "absent not_resumed_yet -780..1080"},
		{"it never resumes", gap{delayed}, family{bucket(stored, dropped).with(beforeLoss)}, "left_out filtered -780..1080"},
		{
			"only some buckets resume", gap{delayed},
			family{bucket(stored, dropped).with(beforeLoss, afterRestart), bucket(stored, dropped).with(beforeLoss)}, "left_out filtered -780..1080",
		},
	} {
		g := &gapRecord{loss: newLoss(testGap, compare.Delay{}, minute/4), hasSideBefore: true}
		for _, change := range c.gap {
			change(g)
		}
		got := ""
		if v := g.judgeFamily(c.family)[0]; v != (compare.Verdict{}) {
			got = fmt.Sprintf("%s %s %d..%d", v.Kind, v.Reason, (v.Period.From-testGap.From)/1000, (v.Period.To-testGap.From)/1000)
			isExplained := v.Reason.Explain() != "" || strings.HasPrefix(got, "missing")
			expect.Equal(t, c.name+": whether the reason has a text", isExplained, true)
		}
		expect.Equal(t, c.name, got, c.want)
	}
}
