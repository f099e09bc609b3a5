package sim

import (
	"encoding/json"
	"flag"
	"os"
	"slices"

	"github.com/highlander-io/highlander/test/expect"
)

var printsFindings = flag.Bool("findings", false, "print each world's failures and excuses as JSON, instead of failing")

// printFindings prints the line that test/simcompare reads. Known faults count as failures.
func (o *outcome) printFindings() {
	counts := map[string]int{}
	for _, f := range o.failures {
		counts["failure "+f.kind]++
	}
	for why, times := range o.excused {
		if slices.Contains(bounds, why) { // a harmless change of timing changes how many samples these cover
			counts["bound "+string(why)] = 1
			continue
		}
		counts["excuse "+string(why)] = times
	}
	expect.NoError(o.t, json.NewEncoder(os.Stdout).Encode(counts))
}
