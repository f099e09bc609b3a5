package fill

import (
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

func TestEqualTimesShowFederationOnlyIfTheScrapesAgree(t *testing.T) {
	for name, tt := range map[string]struct {
		other scrape
		want  bool
	}{
		"a copy":           {scrape{flags: hasDuration | hasSize, took: 5, size: 100}, true},
		"no reports yet":   {scrape{}, true},
		"another duration": {scrape{flags: hasDuration, took: 6}, false},
		"another size":     {scrape{flags: hasSize, size: 10}, false},
	} {
		tt.other.time, tt.other.source, tt.other.flags = 1000, 2, tt.other.flags|isReal
		own := scrape{time: 1000, source: 1, flags: isReal | hasDuration | hasSize, took: 5, size: 100}
		ts := targets{list: []target{{scrapes: []scrape{own, tt.other}}}}
		ts.recordFederation(0, &ts.list[0].scrapes[0])
		expect.Equal(t, name, ts.list[0].looksFederated, tt.want)
	}
}
