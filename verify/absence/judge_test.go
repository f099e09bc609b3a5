package absence_test

import (
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify/absence"
	"github.com/highlander-io/highlander/verify/compare"
)

var (
	aroundHole = minutes(0, 50, 70, end)
	afterHole  = minutes(70, end)
	steadyUp   = line{"up app a", always, always}
	holedUp    = line{"up app a", always, aroundHole}
)

// The numbers are those of the verdicts in DECISIONS.md. The last line of each past is judged.
func TestVerdicts(t *testing.T) {
	for _, c := range []struct {
		name string
		want compare.Kind
		past past
	}{
		{"1: stored under another label", compare.OtherLabels, past{
			steadyUp, {"work_total app a env test", nil, minutes(0, 70)}, {"work_total app a", always, afterHole},
		}},
		{"1: a hole in a period with another label", compare.MissingUnderOtherLabels, past{
			holedUp, {"work_total app a env test", nil, minutes(0, 50, 70, 90)}, {"work_total app a", always, minutes(90, end)},
		}},
		{"2: stored long before, while its metric goes on", compare.Missing, past{
			steadyUp, {"cpu app a mode user", always, always}, {"cpu app a mode idle", always, minutes(0, 5)},
		}},
		{"3: only other series of its metric are stored", compare.Absent, past{
			steadyUp, {"cpu app a mode user", always, always}, {"cpu app a mode idle", minutes(56, 64), nil},
		}},
		{"3: only other series of its metric are stored beside a hole", compare.Absent, past{
			holedUp, {"cpu app a mode user", always, aroundHole}, {"cpu app a mode idle", always, nil},
		}},
		{"4: its job is stored without the metric", compare.Absent, past{steadyUp, {"load app a", always, afterHole}}},
		{"4: its group is stored without the job", compare.Absent, past{steadyUp, {"up db b", always, afterHole}}},
		{"4: its job has had the metric before", compare.Missing, past{
			steadyUp, {"load app a id old", always, aroundHole}, {"load app a id new", minutes(56, 64), nil},
		}},
		{"5: a pod lives within a hole", compare.Missing, past{holedUp, {"up app pod", minutes(56, 64), nil}}},
		{"5: its job begins a scrape before the storage", compare.Missing, past{
			{"up app a", always, minutes(60, end)}, {"up db b", minutes(59.95, end), minutes(60.2, end)},
		}},
		{"5: history from before the storage", compare.Missing, past{
			{"up app a", always, afterHole}, {"load app a", always, afterHole},
		}},
	} {
		t.Run(c.name, func(t *testing.T) { c.past.expectVerdict(t, absence.Gaps{}, c.want) })
	}
}

func (p past) expectVerdict(t *testing.T, gaps absence.Gaps, want compare.Kind) {
	t.Helper()
	expect.Equal(t, "the verdict", p.verdict(t, absence.Facts{}, gaps), string(want))
	if want == compare.Absent || want == compare.LeftOut {
		want = compare.Missing
	}
	expect.Equal(t, "with --rules-unchanged", p.verdict(t, absence.Facts{AreRulesUnchanged: true}, gaps), string(want))
}

func TestVerdictsInAListedGap(t *testing.T) {
	early, within := minutes(0, 10), minutes(56, 64)
	kept := line{"load app a", always, aroundHole}
	for _, c := range []struct {
		name string
		want compare.Kind
		past past
	}{
		{"stored on both sides", compare.Missing, past{holedUp, kept}},
		{"its shard stopped early", compare.Missing, past{holedUp, {"load app a", always, minutes(0, 48.5, 70, end)}}},
		{"its shard stopped before the side", compare.Missing, past{holedUp, {"load app a", always, minutes(0, 40, 70, end)}}},
		{"dropped from before the side until after the other", compare.LeftOut, past{holedUp, {"load app a", always, minutes(0, 40, 80, end)}}},
		{"a pod lives within it", compare.Missing, past{holedUp, kept, {"load app pod", within, nil}}},
		{"a job that was stored long ago", compare.LeftOut, past{holedUp, {"up db b", always, early}}},
		{"a new metric of such a job", compare.LeftOut, past{holedUp, {"up db b", always, early}, {"load db b", within, nil}}},
		{"lacking only before it", compare.LeftOut, past{holedUp, kept, {"load app a id 2", always, afterHole}}},
		{"lacking only after it", compare.LeftOut, past{holedUp, kept, {"load app a id 2", always, minutes(0, 50)}}},
		{"new, of a dropped metric", compare.LeftOut, past{holedUp, {"load app a", always, early}, {"load app pod", within, nil}}},
		{"new, of a filtered metric", compare.LeftOut, past{holedUp, kept, {"load app b", always, nil}, {"load app pod", within, nil}}},
		{"kept, of a filtered metric", compare.Missing, past{
			holedUp, kept, {"load app b", always, nil}, {"load app pod", minutes(0, 60), minutes(0, 50)},
		}},
		{"of a filtered metric, and stored only at the edges", compare.Missing, past{
			holedUp, kept, {"load app b", always, nil}, {"load app pod", minutes(49.5, 70.5), minutes(49.5, 50, 70, 70.5)},
		}},
		{"ending, of a metric that is filtered only afterwards", compare.LeftOut, past{
			holedUp, kept, {"load app b", always, minutes(0, 50)}, {"load app pod", minutes(0, 60), minutes(0, 50)},
		}},
		{"ending, of a metric that a stuck shard lacks before and a filter afterwards", compare.LeftOut, past{
			holedUp, kept, {"info app a", always, minutes(0, 40, 70, end)},
			{"load app stuck", minutes(0, 60), minutes(0, 40)}, {"load app b", minutes(60, end), nil},
			{"load app pod", minutes(0, 60), minutes(0, 50)},
		}},
		{"ending, of a metric whose filter is replaced by another", compare.LeftOut, past{
			holedUp, kept, {"load app b", always, afterHole}, {"load app c", always, minutes(0, 50)},
			{"load app pod", minutes(0, 60), minutes(0, 50)},
		}},
		{"a new metric behind an allow-list", compare.LeftOut, past{
			{"up app a", always, nil}, {"info app a", always, nil}, kept, {"brief app a", within, nil},
		}},
		{"new, where the filtered pod is replaced on a side", compare.LeftOut, past{
			holedUp, kept, {"load app b", minutes(0, 48.1), nil}, {"load app c", minutes(48.1, 49.1), nil}, {"load app pod", within, nil},
		}},
		{"a histogram that loses a bucket while another one is dropped", compare.Absent, past{
			holedUp, {"t_bucket app a le 0.5", always, minutes(0, 50)}, {"t_bucket app a le 1", minutes(0, 68), minutes(0, 50)},
			{"t_bucket app a le +Inf", always, aroundHole},
		}},
		{"a stuck bucket of a pod that ends", compare.Missing, past{
			holedUp, {"t_bucket app a le 1", always, aroundHole}, {"t_bucket app pod le +Inf", minutes(0, 60), minutes(0, 50)},
			{"t_bucket app pod le 1", minutes(0, 60), minutes(0, 40)},
		}},
		{"one side", compare.Missing, past{{"up app a", always, afterHole}}},
		{"a side of a few scrapes", compare.LeftOut, past{{"up app a", always, minutes(49, 50)}, {"load app a", always, early}}},
		{"no side", compare.Absent, past{{"up app a", always, early}}},
		{"a histogram with a bucket that is dropped", compare.Missing, past{
			holedUp, {"t_bucket app a le 1", always, nil}, {"t_bucket app a le +Inf", always, aroundHole},
		}},
		{"a histogram with a bucket that is spelled anew", compare.MissingUnderOtherLabels, past{
			holedUp, {"t_bucket app a le 1", minutes(0, 51, 69, end), aroundHole}, {"t_bucket app a le 1.0", minutes(51, 69), nil},
			{"t_count app a", always, aroundHole},
		}},
		{"a summary with a quantile that is spelled anew", compare.MissingUnderOtherLabels, past{
			holedUp, {"t app a quantile 1", minutes(0, 51, 69, end), aroundHole}, {"t app a quantile 1.0", minutes(51, 69), nil},
			{"t_count app a", always, aroundHole},
		}},
		{"a bucket that stays spelled anew", compare.Missing, past{
			holedUp, {"t_bucket app a le 1", minutes(0, 51), minutes(0, 50)}, {"t_bucket app a le 1.0", minutes(51, end), afterHole},
		}},
		{"a histogram with another bucket", compare.Absent, past{
			holedUp, {"t_bucket app a le 1", minutes(0, 51, 69, end), aroundHole}, {"t_bucket app a le 2", minutes(51, 69), nil},
			{"t_bucket app a le +Inf", always, aroundHole},
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.past.expectVerdict(t, absence.Gaps{Listed: minutes(49.9, 70), NeedsSide: true}, c.want)
		})
	}
}

func TestSideLiesOutsideOtherGaps(t *testing.T) {
	p := past{{"up app a", always, minutes(0, 50)}, {"load app a", always, minutes(0, 40)}}
	p.expectVerdict(t, absence.Gaps{Listed: minutes(40, 49.8, 50, 70), NeedsSide: true}, compare.Missing)
}

func TestHistoryIsMovedAcrossAListedGap(t *testing.T) {
	past{{"up app a", always, minutes(100, end)}}.expectVerdict(t, absence.Gaps{Listed: minutes(50, 70)}, compare.Missing)
}

func TestSkippedGapGetsNothing(t *testing.T) {
	past{holedUp}.expectVerdict(t, absence.Gaps{Listed: minutes(50, 70), Skipped: minutes(50, 70)}, compare.Skipped)
}
