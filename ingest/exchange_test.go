package ingest_test

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

var streamSeeds = flag.Uint64("streams", 25, "number of seeds for the test with arbitrary streams")

// behaviour is what a source sends of one series, until it changes its mind.
type behaviour uint8

const (
	sendsValues behaviour = iota
	sendsZeros
	sendsNoise
	sendsMarker // once, and then nothing
	sendsNothing
	behaviours
)

// stream is a source that follows no rule, except that each of its series is in order. Its names and rhythms tempt the
// leader to see targets and scrapes.
type stream struct {
	name   string
	random *rand.Rand
	sets   []seriesSet
	queues [2]streamQueue
	acked  []prompb.TimeSeries
}

// seriesSet has series that get their samples at the same moments.
type seriesSet struct {
	labels     [][]string
	behaviours []behaviour
	next       time.Time
	every      time.Duration
}

type streamQueue struct {
	waiting      []prompb.TimeSeries
	stalledUntil time.Time
}

func newStream(name string, random *rand.Rand, now time.Time, every time.Duration) *stream {
	metrics := []string{"up", "target_info", "scrape_duration_seconds", "x_total", "y_count", "z_bucket", "gauge", "a:rule"}
	s := &stream{name: name, random: random}
	for instance := range 3 {
		set := seriesSet{every: every, next: now.Add(time.Duration(random.Int64N(int64(every))))}
		for _, metric := range metrics {
			labels := []string{"__name__", metric, "instance", fmt.Sprint(instance), "job", "j"}
			if random.IntN(12) == 0 {
				labels = append(labels, "version", name)
			}
			set.labels = append(set.labels, labels)
		}
		set.behaviours = make([]behaviour, len(metrics))
		s.sets = append(s.sets, set)
	}
	return s
}

// changeMind changes the behaviour of a whole set now and then, and that of single series.
func (s *stream) changeMind(set *seriesSet) {
	if s.random.IntN(4) == 0 {
		clear(set.behaviours)
	}
	isAll, ofAll := s.random.IntN(8) == 0, behaviour(s.random.IntN(int(behaviours)))
	for i := range set.behaviours {
		if isAll {
			set.behaviours[i] = ofAll
		}
		if s.random.IntN(25) == 0 {
			set.behaviours[i] = behaviour(s.random.IntN(int(behaviours)))
		}
	}
}

func (s *stream) produce(set *seriesSet) {
	s.changeMind(set)
	for i, labels := range set.labels {
		one := series(set.next, labels...)
		sample := &one.Samples[0]
		switch set.behaviours[i] {
		case sendsValues:
			sample.Value = 1 + set.next.Sub(began).Hours()
		case sendsZeros:
			sample.Value = 0
		case sendsNoise:
			sample.Value = 10 * s.random.Float64()
		case sendsMarker:
			sample.Value = math.Float64frombits(value.StaleNaN)
			set.behaviours[i] = sendsNothing
		default:
			continue
		}
		q := &s.queues[hashOf(s.name, fmt.Sprint(labels))%2]
		q.waiting = append(q.waiting, one)
	}
	set.next = set.next.Add(set.every)
}

func (s *stream) advance(c *cluster) {
	for i := range s.sets {
		for set := &s.sets[i]; !set.next.After(c.now()); {
			s.produce(set)
		}
	}
	for i := range s.queues {
		q := &s.queues[i]
		if s.random.IntN(60) == 0 {
			q.stalledUntil = c.now().Add(time.Duration(s.random.IntN(45)) * time.Second)
		}
		if len(q.waiting) == 0 || c.now().Before(q.stalledUntil) {
			continue
		}
		c.keepCurrent() // the request before may have paused
		w := c.leading().post(encode(c, &prompb.WriteRequest{Timeseries: q.waiting}), by("g", s.name))
		if w.Code < http.StatusMultipleChoices {
			s.acked = append(s.acked, q.waiting...)
			q.waiting = nil
		}
	}
}

// keepCurrent keeps source a from falling silent.
func (c *cluster) keepCurrent() {
	alive := prompb.WriteRequest{Timeseries: []prompb.TimeSeries{series(c.now(), "__name__", "alive")}}
	c.leading().post(encode(c, &alive), by("g", "a"))
}

// Whatever the sources send, each acknowledged sample of the current one is in the log, unless a standby's sample of that
// very series stands in for it.
func TestCurrentSourceLosesNothingWhateverIsSent(t *testing.T) {
	t.Parallel()
	for seed := range expect.Seeds(*streamSeeds) {
		runFills(t, fmt.Sprint(seed), 3, func(c *cluster) {
			c.keepCurrent()
			c.commit(&fsm.SourceOp{Op: fsm.OpPromote, Group: fsm.GroupID{Name: "g"}, Source: "a"})
			random := rand.New(rand.NewPCG(seed, 0))
			every := time.Duration(3+random.IntN(13)) * time.Second
			var streams []*stream
			for _, name := range []string{"a", "b", "c"}[:2+seed%2] {
				streams = append(streams, newStream(name, random, c.now(), every))
			}
			for range 200 {
				pass(time.Second)
				c.keepCurrent()
				if random.IntN(200) == 0 {
					c.elect(random.IntN(len(c.nodes)))
				}
				for _, s := range streams {
					s.advance(c)
				}
			}
			for range 50 { // until nothing is postponed any more
				pass(5 * time.Second)
				c.keepCurrent()
			}
			c.expectSwitchovers(0)
			c.expectLoggedOrReplaced(streams[0])
		})
	}
}

func (c *cluster) expectLoggedOrReplaced(current *stream) {
	logged := map[string][]loggedSample{}
	for _, s := range c.stored() {
		key := fmt.Sprint(s.Labels)
		for _, sample := range s.Samples {
			logged[key] = append(logged[key], loggedSample{sample.Timestamp, sample.Value, &s.Batch})
		}
	}
	for _, s := range current.acked {
		list, sample := logged[fmt.Sprint(s.Labels)], s.Samples[0]
		next := slices.IndexFunc(list, func(l loggedSample) bool { return l.time >= sample.Timestamp })
		if next < 0 {
			next = len(list)
		}
		neighbours := list[max(0, next-1):min(len(list), next+1)]
		standsIn := func(l loggedSample) bool { return l.time == sample.Timestamp || l.batch.Source != current.name }
		if !slices.ContainsFunc(neighbours, standsIn) {
			c.Fatalf("%v: nothing stands in for %v at %d ms", s.Labels, sample.Value, sample.Timestamp-began.UnixMilli())
		}
	}
}
