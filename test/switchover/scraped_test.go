package switchover

import (
	"fmt"
	"maps"
	"math"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/history"
)

// database holds the samples that a Prometheus server has scraped, read from its own database. A slow machine may keep a server from
// scraping. But a sample that the server has and the storage lacks is always a fault of highlander.
type database struct {
	server string
	series map[string]series
}

type series struct {
	times  []int64 // timestamps in order
	values map[int64]float64
}

// readDatabase reads the database of a server that has ended.
func readDatabase(t testing.TB, s *server) database {
	t.Helper()
	out, err := exec.Command(harness.Debian(t, "promtool", "prometheus"), "tsdb", "dump", s.Data).Output()
	if err != nil {
		t.Fatalf("promtool tsdb dump of %s: %v", s.Name, err)
	}
	w := database{server: s.Name, series: map[string]series{}}
	for line := range strings.Lines(string(out)) {
		sample, err := parseDumpLine(line)
		if err != nil {
			t.Fatalf("promtool tsdb dump of %s: %q: %v", s.Name, line, err)
		}
		w.add(sample)
	}
	for _, own := range w.series {
		slices.Sort(own.times)
	}
	return w
}

func (w *database) add(s history.Sample) {
	own := w.series[s.Series]
	if own.values == nil {
		own.values = map[int64]float64{}
	}
	own.times = append(own.times, s.Time)
	own.values[s.Time] = s.Value
	w.series[s.Series] = own
}

// samples returns the samples of all series, without stale markers.
func (w *database) samples() (list []history.Sample) {
	for name, own := range w.series {
		for _, at := range own.times {
			if v := own.values[at]; !math.IsNaN(v) {
				list = append(list, history.Sample{Series: name, Time: at, Value: v})
			}
		}
	}
	return list
}

// parseDumpLine reads a line such as `{__name__="up", instance="x", job="clock"} 1 1700000000000`. It adds the external label cluster, with
// which the server sends the series.
func parseDumpLine(line string) (s history.Sample, err error) {
	labels, rest, ok := strings.Cut(strings.TrimPrefix(line, "{"), "} ")
	fields := strings.Fields(rest)
	if !ok || len(fields) != 2 {
		return s, fmt.Errorf("not labels, value and time")
	}
	pairs := append(strings.Split(labels, ", "), fmt.Sprintf("cluster=%q", group))
	slices.Sort(pairs)
	s.Series = strings.Join(pairs, ",")
	if s.Value, err = strconv.ParseFloat(fields[0], 64); err != nil {
		return s, err
	}
	s.Time, err = strconv.ParseInt(fields[1], 10, 64)
	return s, err
}

// has says whether the server has scraped a sample. Dumped stale markers are NaN of any kind.
func (w *database) has(s history.Sample) bool {
	v, ok := w.series[s.Series].values[s.Time]
	return ok && (v == s.Value || math.IsNaN(v) && math.IsNaN(s.Value))
}

// isFailure says whether the server's sample of a series at a time is a stale marker, or `up` = 0.
func (w *database) isFailure(name string, at int64) bool {
	v := w.series[name].values[at]
	return math.IsNaN(v) || v == 0 && strings.HasPrefix(name, `__name__="up"`)
}

// durationOf returns how long the server's scrape at a time took, rounded up to a millisecond, or 0.
func (w *database) durationOf(at int64) time.Duration {
	for name, own := range w.series {
		if seconds := own.values[at]; seconds > 0 && strings.HasPrefix(name, `__name__="scrape_duration_seconds"`) {
			return time.Duration(math.Ceil(1000*seconds)) * time.Millisecond
		}
	}
	return 0
}

// comparison is the result of comparing the samples at the storage with the servers' databases.
type comparison struct {
	// slack is how much more than the guard may be missing at a change of server. A fill keeps half an interval's distance.
	slack time.Duration

	wrong  []string
	pauses []string // gaps in which the servers themselves did not scrape
	gaps   []int64  // largest gap of a series at each switchover, milliseconds
}

// of compares the samples at the storage with those in the servers' own databases.
func (c comparison) of(received []history.Sample, servers []database) comparison {
	arrived := map[string]series{}
	newest := int64(math.MinInt64)
	for _, s := range received {
		all := arrived[s.Series]
		if all.values == nil {
			all.values = map[int64]float64{}
		}
		if _, again := all.values[s.Time]; !again {
			all.times, all.values[s.Time] = append(all.times, s.Time), s.Value
		}
		arrived[s.Series] = all
		newest = max(newest, s.Time)
	}
	for _, name := range slices.Sorted(maps.Keys(arrived)) {
		all := arrived[name]
		slices.Sort(all.times)
		c.checkSeries(name, all, newest, servers)
	}
	return c
}

// checkSeries goes through the samples of a series at the storage, and finds the server that has scraped each one. Between two samples of
// one server, no sample of this server may be missing. After a change of server, only samples within the guard may be missing.
func (c *comparison) checkSeries(name string, all series, newest int64, servers []database) {
	var last *database
	var before int64
	epoch := 0
	showsServers := !hasSharedSample(name, all, servers)
	for _, at := range all.times {
		w := serverOf(history.Sample{Series: name, Time: at, Value: all.values[at]}, last, servers)
		if w == nil {
			c.addError("invented: %s at %d = %v, which no server has scraped", name, at, all.values[at])
			continue
		}
		switch {
		case last == w:
			c.checkGap(name, last, w, before, before, at)
		case last != nil:
			// A fill keeps its distance only from good scrapes. The failed one that it replaces is stored too if the standby fails next.
			mayFollowFill := c.slack > 0 && w.isFailure(name, at)
			if at-before <= guard.Milliseconds() && !mayFollowFill {
				c.addError("SWO-4: %s: %s goes on at %d = %v, within the guard above %d = %v",
					name, w.server, at, all.values[at], before, all.values[before])
			}
			c.checkGap(name, last, w, before, c.standsUntil(last, before), at)
			if showsServers {
				c.addGap(epoch, at-before)
			}
			epoch++
		}
		last, before = w, at
	}
	if last == nil {
		return
	}
	// A server that ends stops sending in the middle of its last scrape.
	own := last.series[name].times
	from, _ := slices.BinarySearch(own, before+1)
	if to, _ := slices.BinarySearch(own, newest+1); to-from > 1 {
		c.addError("SWO-1: %s ends at %d, %d scrapes of %s before others", name, before, to-from, last.server)
	}
}

// standsUntil returns the time up to which a server's scrape stands for those of the next server. With fills that includes its
// duration: its values may have been read at the very end.
func (c *comparison) standsUntil(w *database, at int64) int64 {
	if c.slack == 0 {
		return at + guard.Milliseconds()
	}
	return at + (guard + max(c.slack, w.durationOf(at))).Milliseconds()
}

// hasSharedSample says whether two servers have one of a series' stored samples, as when both have `up` = 1 in the same
// millisecond. Such a series does not show where the server changes. The values of the counters always do.
func hasSharedSample(name string, all series, servers []database) bool {
	return slices.ContainsFunc(all.times, func(at int64) bool {
		owners := 0
		for i := range servers {
			if servers[i].has(history.Sample{Series: name, Time: at, Value: all.values[at]}) {
				owners++
			}
		}
		return owners > 1
	})
}

// serverOf returns the server that has scraped a sample. If several have, it prefers the server of the sample before.
func serverOf(s history.Sample, last *database, servers []database) *database {
	if last != nil && last.has(s) {
		return last
	}
	for i := range servers {
		if servers[i].has(s) {
			return &servers[i]
		}
	}
	return nil
}

// checkGap looks at two neighbouring samples of a series at the storage, from the servers last and w. It reports an error if w has scraped
// another sample in between, later than the time after. The error has the duration of the first scrape, which a switchover waits out.
func (c *comparison) checkGap(name string, last, w *database, before, after, at int64) {
	own := w.series[name].times
	i, _ := slices.BinarySearch(own, at)
	for i > 1 && own[i-1] > after && c.slack > 0 && w.isFailure(name, own[i-1]) {
		i-- // with fills, a failed scrape is left out if a standby contradicts it
	}
	if i > 0 && own[i-1] > after {
		c.addError("SWO-1: %s: %s has scraped it at %d, and the next that arrived after %d (scrape duration %s) is of %d",
			name, w.server, own[i-1], before, last.durationOf(before), at)
		return
	}
	gap := time.Duration(at-before) * time.Millisecond
	switch {
	case gap <= gapMax:
	case i == 0:
		c.addError("SWO-1: %s: a gap of %s from %d to %d, before which %s has nothing", name, formatSeconds(gap), before, at, w.server)
	default:
		c.pauses = append(c.pauses, fmt.Sprintf("%s: a gap of %s from %d to %d: %s itself has not scraped for %s",
			name, formatSeconds(gap), before, at, w.server, formatSeconds(time.Duration(at-own[i-1])*time.Millisecond)))
	}
}

func (c *comparison) addError(format string, args ...any) {
	c.wrong = append(c.wrong, fmt.Sprintf(format, args...))
}

// addGap notes the gap that one series has at the n-th switchover. The largest gap of all series counts.
func (c *comparison) addGap(n int, gap int64) {
	if n == len(c.gaps) {
		c.gaps = append(c.gaps, 0)
	}
	c.gaps[n] = max(c.gaps[n], gap)
}
