package openmetrics

import (
	"strconv"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

func TestExportedTimesSurviveTheImport(t *testing.T) {
	for _, start := range []int64{-2000, 0, 1_767_366_245_000, 2_150_000_000_000} {
		for ms := start; ms < start+2000; ms++ {
			read := expect.Value(strconv.ParseFloat(formatSeconds(ms), 64))
			if int64(read*1000) != ms {
				t.Fatalf("%d is written as %s, and read as %d", ms, formatSeconds(ms), int64(read*1000))
			}
		}
	}
}
