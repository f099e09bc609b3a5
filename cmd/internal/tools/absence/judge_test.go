package absence_test

import (
	"testing"

	"github.com/highlander-io/highlander/cmd/internal/tools/absence"
	"github.com/highlander-io/highlander/cmd/internal/tools/compare"
	"github.com/highlander-io/highlander/test/expect"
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
		{"4: its job has had the metric before", compare.Missing, past{
			steadyUp, {"load app a id old", always, aroundHole}, {"load app a id new", minutes(56, 64), nil},
		}},
		{"5: a pod lives within a hole", compare.Missing, past{holedUp, {"up app pod", minutes(56, 64), nil}}},
		{"5: history from before the storage", compare.Missing, past{
			{"up app a", always, afterHole}, {"load app a", always, afterHole},
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			expect.Equal(t, "the verdict", c.past.verdict(t, absence.Facts{}), string(c.want))
			if c.want == compare.Absent {
				c.want = compare.Missing
			}
			expect.Equal(t, "with --rules-unchanged", c.past.verdict(t, absence.Facts{AreRulesUnchanged: true}), string(c.want))
		})
	}
}
