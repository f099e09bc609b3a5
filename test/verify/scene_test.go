package verify

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// line is a series of a made-up past. read returns what a server gets in its nth scrape, if anything.
type line struct {
	set  labels.Labels
	read func(server string, n int) (prompb.Sample, bool)
}

// scene is a rig whose past the test describes line by line.
type scene struct {
	*rig
	lines []line
}

var staleMarker = math.Float64frombits(value.StaleNaN)

func newScene(t *testing.T, to storage) *scene {
	return &scene{rig: newRigWithoutPast(t, to, harness.DestinationAt("lts", to.write))}
}

// add adds a series with the times of the scrapes. It has no sample where valueOf is negative.
func (s *scene) add(metric, job, instance string, valueOf func(server string, n int) float64, pairs ...string) {
	set := labels.FromStrings(append(pairs, "__name__", metric, "job", job, "instance", instance)...)
	s.lines = append(s.lines, line{set, func(server string, n int) (prompb.Sample, bool) {
		v := valueOf(server, n)
		return prompb.Sample{Timestamp: s.timeOf(server, n).UnixMilli(), Value: v}, v >= 0 || math.IsNaN(v)
	}})
}

func one(string, int) float64 { return 1 }

func (s *scene) seconds(server string, n int) float64 {
	return s.timeOf(server, n).Sub(s.began).Seconds()
}

func (s *scene) addTarget(job, instance string) {
	s.add("up", job, instance, one)
	s.add("work_total", job, instance, s.seconds)
}

// addCadvisor adds a target that collects 7 to 13 s apart, and sets its own timestamps.
func (s *scene) addCadvisor() {
	s.add("up", "cadvisor", "host", one)
	set := labels.FromStrings("__name__", "usage_total", "job", "cadvisor", "instance", "host")
	s.lines = append(s.lines, line{set, func(server string, n int) (prompb.Sample, bool) {
		round := int64(s.seconds(server, n)) / 10
		collected := 10_000*round - round*round%7*500 - 100
		return prompb.Sample{Timestamp: s.began.UnixMilli() + collected, Value: float64(collected + 5000)}, true
	}})
}

// choice says whether a series' sample of the nth scrape is wanted.
type choice func(n int, set labels.Labels) bool

func during(from, to int) choice {
	return func(n int, _ labels.Labels) bool { return from <= n && n < to }
}
func except(from, to int) choice {
	return func(n int, _ labels.Labels) bool { return n < from || to <= n }
}

var always = during(0, scrapes)

// send writes a server's samples to an address, with more labels, and returns their number.
func (s *scene) send(address, server string, isWanted choice, pairs ...string) (count int) {
	for lines := range slices.Chunk(s.lines, 1000) {
		var list []prompb.TimeSeries
		for _, l := range lines {
			series := prompb.TimeSeries{Labels: prompb.FromLabels(l.set, nil)}
			for n := range scrapes {
				if sample, has := l.read(server, n); has && isWanted(n, l.set) {
					series.Samples = append(series.Samples, sample)
					count++
				}
			}
			if len(series.Samples) > 0 {
				list = append(list, series)
			}
		}
		if len(list) > 0 {
			write(s.t, address, withLabels(list, pairs...))
		}
	}
	return count
}

// fillServers gives the servers their past.
func (s *scene) fillServers(onA, onB choice) {
	s.send(s.a.url+"/api/v1/write", "a", onA)
	s.send(s.b.url+"/api/v1/write", "b", onB)
}

// store sends samples of a server through the node, and returns their number once the storage shows them. The node takes
// all for those of one source.
func (s *scene) store(server string, isWanted choice, pairs ...string) int {
	count := s.send(s.Nodes[0].WriteURL(), server, isWanted, append(pairs, "cluster", "shop", "__replica__", "a")...)
	s.WaitDrained("lts")
	if s.storage.flush != nil {
		expect.NoError(s.T, s.storage.flush())
	} else { // a Querier learns only now and then what its stores have
		s.waitStored("up", func(times []float64) bool { return len(times) > 0 })
	}
	return count
}

// editServers changes the configuration of both servers.
func (s *scene) editServers(edit func(config harness.Map)) {
	for _, server := range []*server{s.a, s.b} {
		config := s.configOf(server.name)
		edit(config)
		server.reload(config)
	}
}

// valueAt evaluates an expression with one result at the storage, just after the nth scrapes.
func (s *scene) valueAt(expression string, n int) string {
	query := url.Values{"query": {expression}, "time": {fmt.Sprint(s.timeOf("b", n).Unix() + 1)}, "nocache": {"1"}, "dedup": {"false"}}
	var response struct {
		Data struct {
			Result []struct{ Value [2]json.Number }
		}
	}
	expect.NoError(s.t, json.Unmarshal(expect.Value(request(http.MethodGet, s.storage.query+"/api/v1/query?"+query.Encode(), nil)), &response))
	expect.Equal(s.t, "the number of results of "+expression, len(response.Data.Result), 1)
	return response.Data.Result[0].Value[1].String()
}

// expectNothingSent runs refill, and demands that the cluster gets no sample.
func (s *scene) expectNothingSent(code int, says string, args ...string) {
	s.t.Helper()
	before := s.Destination("lts").Samples.Accepted
	expectOutput(s.t, s.run("refill", args...), code, says)
	expect.Equal(s.t, "the accepted samples", s.Destination("lts").Samples.Accepted, before)
}

// forEachScene runs a test of a release at each storage.
func forEachScene(t *testing.T, test func(*testing.T, *scene)) {
	harness.OnlyForRelease(t)
	t.Parallel()
	forEachStorage(t, func(t *testing.T, to storage) { test(t, newScene(t, to)) })
}

// forEachSceneAndStart also runs it with a full hour inside the gap.
func forEachSceneAndStart(t *testing.T, test func(*testing.T, *scene)) {
	t.Parallel()
	for name, minute := range map[string]time.Duration{"within an hour": withinAnHour, "across an hour": acrossAnHour} {
		t.Run(name, func(t *testing.T) {
			forEachScene(t, func(t *testing.T, s *scene) {
				s.began = startAt(minute)
				test(t, s)
			})
		})
	}
}
