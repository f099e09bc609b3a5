package upgrade

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/history"
)

// Scenario is a cluster with two destinations: lts, and archive, which drops the series of group h by relabeling.
type Scenario struct {
	*harness.Rig
	Archive *harness.Storage
}

// NewScenario prepares nodes with small segments and frequent snapshots. It starts none of them.
func NewScenario(t testing.TB, nodes int, moreDestinations ...harness.Map) *Scenario {
	lts, archive := harness.NewStorage(t, "lts", &history.Log{}), harness.NewStorage(t, "archive", &history.Log{})
	relabeled := archive.Destination()
	relabeled["write_relabel_configs"] = []harness.Map{{"source_labels": []string{"job"}, "regex": "h", "action": "drop"}}
	destinations := append([]harness.Map{lts.Destination(), relabeled}, moreDestinations...)
	r := harness.RigOf(lts, harness.NewCluster(t, nodes, destinations...))
	r.Set("sources", "failover_timeout", "10m").Set("storage", "max_bytes", "64MiB").Set("storage", "min_free_bytes", "1MiB")
	return &Scenario{r, archive}
}

// UseRelease makes the nodes run a release, with the shortest margin, so that they soon delete delivered entries.
func (s *Scenario) UseRelease(commit string) {
	for _, n := range s.Nodes {
		n.Program = harness.ReleaseBinary(s.T, commit)
	}
	if commit == harness.Release010 {
		s.Set("handover", "window_bytes", "1MiB")
	}
}

// RequestSamples is the number of samples in a request of a bulky source. Such a request has about 5 KiB.
const RequestSamples = 10

// Bulky adds a source of group g whose requests soon lead to a snapshot.
func (s *Scenario) Bulky(name string, nodes ...*harness.Node) *harness.Source {
	source := s.Source(name, nodes...)
	source.Series, source.Padding, source.Step = RequestSamples, 500, time.Millisecond
	return source
}

// Fill gives running nodes of any release entries of every kind, before a snapshot and after it. In the end
//
//   - source b of group g is current and pinned, a has the weight 7, and source c of group h the weight 3;
//   - lts is down, and has a backlog of both protocols, and two dead letters;
//   - archive is paused, with the same backlog.
//
// It returns source b.
func (s *Scenario) Fill() *harness.Source {
	a, b, c := s.Bulky("a"), s.Bulky("b"), s.Source("c")
	c.Group, c.Protocol, c.Step = "h", 2, time.Millisecond
	a.Burst(5)
	c.Burst(5)
	s.Command("source", "weight", "g", "a", "7")
	s.addDeadLetter("first")
	a.Burst(2200) // more than the margin of any release, so that the log loses its beginning
	s.waitDelivered()

	b.Next = a.Next - 1
	b.Burst(2) // standby requests that the switchover deduplicates
	b.Next += 1000
	b.Burst(3) // and some that it backfills
	expect.Eventually(s.T, "b to be pinned and current", func() error {
		_, err := s.Running()[0].OwnCommand("source", "pin", "g", "b")
		b.Burst(1)
		return errors.Join(err, expect.ErrorUnless(b.Accepted.Load() > 0, "%s", b.Summary()))
	})
	b.Burst(20)
	s.retryDeadLetter()
	s.addDeadLetter("second")
	s.Command("source", "weight", "h", "c", "3")
	s.waitDelivered()
	s.Command("destination", "pause", "archive")
	s.Storage.Down()
	c.Burst(5)
	b.Burst(500)
	c.Next-- // the same request again
	c.Burst(5)
	return b
}

// Command runs an admin command with the binary of a running node, until it succeeds.
func (s *Scenario) Command(args ...string) (output string) {
	expect.Eventually(s.T, fmt.Sprint("highlander ", args), func() (err error) {
		output, err = s.Running()[0].OwnCommand(args...)
		return err
	})
	return output
}

// RefusedSeries is in the name of the series that become dead letters.
const RefusedSeries = "refused_"

func (s *Scenario) addDeadLetter(name string) {
	s.Storage.Refuse(harness.IfSeries(RefusedSeries, harness.Reply{Status: http.StatusBadRequest, Body: "invalid label"}))
	status, response := s.Write(s.Running()[0], "letters", "l",
		harness.NewPoint("__name__", RefusedSeries+name), harness.NewPoint("__name__", "good_"+name))
	expect.Equal(s.T, "status of a write ("+response+")", status, http.StatusNoContent)
	s.waitDelivered()
}

// retryDeadLetter has the only dead letter sent again, and refused again.
func (s *Scenario) retryDeadLetter() {
	id := s.DeadLetters()[0]
	if _, err := s.Running()[0].OwnCommand("dead-letter", "replay", id); err != nil { // 1.0.0 lacks this name
		s.Command("dead-letter", "retry", id)
	}
	s.waitDelivered()
}

// DeadLetters returns the IDs of the dead letters.
func (s *Scenario) DeadLetters() (ids []string) {
	var letters []struct{ ID string }
	expect.NoError(s.T, json.Unmarshal([]byte(s.Command("dead-letter", "list", "--output", "json")), &letters))
	for _, letter := range letters {
		ids = append(ids, letter.ID)
	}
	return ids
}

// Destinations returns what the status documents of all releases say about the destinations.
func (s *Scenario) Destinations() (list []harness.Destination) {
	expect.NoError(s.T, json.Unmarshal([]byte(s.Command("destination", "list", "--output", "json")), &list))
	return list
}

func (s *Scenario) waitDelivered() {
	expect.Eventually(s.T, "no backlog", func() error {
		list := s.Destinations()
		waits := slices.ContainsFunc(list, func(d harness.Destination) bool { return d.Backlog.Entries > 0 })
		return expect.ErrorUnless(len(list) == 2 && !waits, "%+v", list)
	})
}

// Fixture describes the data directory that a release has left after Fill.
type Fixture struct {
	Destinations []harness.Destination // as the release showed them before it was stopped
	Undelivered  Digest                // the samples that were accepted, and that lts neither has nor has refused
}

// ReadFixture returns the description of the data directory of a release.
func ReadFixture(t testing.TB, commit string) (fixture Fixture) {
	expect.NoError(t, json.Unmarshal(expect.Value(os.ReadFile(harness.FixturePath(commit, ".json"))), &fixture))
	return fixture
}

// Digest stands for a list of samples in any order.
type Digest struct {
	Samples int
	SHA256  string
}

// DigestOf returns the digest of samples. A sample that comes twice counts twice.
func DigestOf(samples []history.Sample) Digest {
	var lines []string
	for _, sample := range samples {
		lines = append(lines, fmt.Sprint(sample.Series, " ", sample.Time, " ", sample.Value))
	}
	slices.Sort(lines)
	return Digest{len(lines), fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(lines, "\n"))))}
}

// Arrived returns the samples at a storage, each once. Only a test of repeats may have come twice: a few single samples,
// or from release 1.1.0 one series.
func Arrived(t testing.TB, at *harness.Storage) (samples []history.Sample) {
	t.Helper()
	known, repeated := map[history.Sample]bool{}, map[string]bool{}
	h, probes := at.Log.History(), 0
	for _, sample := range h.Received {
		switch {
		case !known[sample]:
			samples, known[sample] = append(samples, sample), true
		case h.Alone[sample] > 0 && probes < history.RepeatProbesMax:
			probes++
		default:
			repeated[sample.Series] = true
		}
	}
	if len(repeated) > 1 {
		t.Errorf("%s got samples of %d series twice", at.Name, len(repeated))
	}
	return samples
}

// Undelivered returns the samples that were sent with the response 204, and that lts neither has nor refuses.
func (s *Scenario) Undelivered() (samples []history.Sample) {
	h, known := s.Log.History(), map[history.Sample]bool{}
	for _, sample := range h.Received {
		known[sample] = true
	}
	for _, request := range h.Requests {
		for _, sample := range request.Samples {
			if slices.Contains(request.Answers, http.StatusNoContent) && !known[sample] &&
				!strings.Contains(sample.Series, RefusedSeries) {
				samples, known[sample] = append(samples, sample), true
			}
		}
	}
	return samples
}
