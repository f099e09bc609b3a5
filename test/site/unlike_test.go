package site

import (
	"testing"

	"github.com/highlander-io/highlander/test/harness"
)

func TestUnlikeServers(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	stories := map[string]func(*pair){
		"b misses a reload":         standbyMissesReload,
		"a misses a reload":         currentMissesReload,
		"discovery of b is stuck":   discoveryOfStandbyIsStuck,
		"discovery of a is stuck":   discoveryOfCurrentIsStuck,
		"each scrapes itself":       eachScrapesItself,
		"rule evaluators":           ruleEvaluators,
		"external label differs":    externalLabelDiffers,
		"replica label is unknown":  replicaLabelIsUnknown,
		"every sample is counted":   everySampleIsCounted,
		"unnamed and label differs": func(p *pair) { p.dropNames(); externalLabelDiffers(p) },
		"unnamed and replica label": func(p *pair) { p.dropNames(); replicaLabelIsUnknown(p) },
	}
	for _, first := range []string{"a", "b"} {
		stories["target label reaches "+first+" first"] = func(p *pair) { rollOutLabel(p, first, newTargetLabel) }
		stories["job name reaches "+first+" first"] = func(p *pair) { rollOutLabel(p, first, newJobName) }
		stories["external label reaches "+first+" first"] = func(p *pair) { rollOutLabel(p, first, newExternalLabel) }
		stories["longer interval reaches "+first+" first"] = func(p *pair) { rollOutLongerInterval(p, first) }
		stories["Prometheus 3 reaches "+first+" first"] = func(p *pair) { bucketsDiffer(p, first) }
	}
	trials := map[string]func(*trial){}
	for name, story := range stories {
		trials[name] = func(r *trial) { story(newPair(r)) }
	}
	runTrials(t, trials)
}
