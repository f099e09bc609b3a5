package fetch

import (
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify/compare"
)

// Thanos responds with 422 if all matchers are for its external labels.
func TestQueryForAWholeTenantSelectsAName(t *testing.T) {
	q := Query{Form: Metrics, Period: compare.Period{To: 5000}, Series: []labels.Labels{labels.EmptyLabels()}}
	const want = `count by (__name__) (last_over_time({__name__!="",tenant_id="ads"}[5000ms]))`
	expect.Equal(t, "the query", q.expression([]*labels.Matcher{OneOf("tenant_id", "ads")}), want)
}
