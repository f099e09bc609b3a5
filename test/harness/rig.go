package harness

import (
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/history"
)

// Rig holds what a test of the whole system needs: a cluster, a fake storage as its destination, sources, and the history of all samples.
type Rig struct {
	*Cluster
	Log     *history.Log
	Storage *Storage
	Sources []*Source
	// Base is the time of sample 0 of every source. All sources have the same times, as servers that scrape the same targets do.
	Base time.Time
	// Prepare changes the settings of each new source. It may be nil.
	Prepare func(*Source)
	// Rules say which invariants Finish demands of the history. The zero value demands all of them, but samples may come twice after an
	// election or a lost answer of the storage.
	Rules history.Rules
	// CountedMayMiss allows accepted samples to be missing at the storage: as many as the cluster counts as not delivered.
	CountedMayMiss bool

	term uint64 // Raft's term at the first Start
}

// NewRig prepares n nodes, n1 to nN, and starts the fake storage. From here on the test runs side by side with others.
func NewRig(t *testing.T, n int) *Rig {
	t.Parallel()
	lts := NewStorage(t, "lts", &history.Log{})
	// No source counts as silent by mistake: on a slow machine more than the default of 15 s may pass between two bursts. A test that needs
	// a silent source sets a shorter timeout.
	return RigOf(lts, NewCluster(t, n, lts.Destination())).Set("sources", "failover_timeout", "10m")
}

// RigOf makes a rig with an existing storage and cluster.
func RigOf(lts *Storage, cluster *Cluster) *Rig {
	return &Rig{Cluster: cluster, Log: lts.Log, Storage: lts, Base: time.Now().Truncate(time.Second)}
}

// Set sets a key of every node's configuration.
func (r *Rig) Set(section, key string, value any) *Rig {
	r.Cluster.Set(section, key, value)
	return r
}

// Start starts the nodes that do not run, and waits until all are ready.
func (r *Rig) Start() *Rig {
	r.Cluster.Start().WaitReady()
	if r.term == 0 {
		r.term = r.Status().Cluster.Term
	}
	return r
}

// Source adds a source of group "g", which is not started yet. It writes to the named nodes in turn, or to all nodes if none is named.
func (r *Rig) Source(name string, nodes ...*Node) *Source {
	if len(nodes) == 0 {
		nodes = r.Nodes
	}
	s := &Source{T: r.T, Group: "g", Name: name, Log: r.Log, Base: r.Base}
	for _, n := range nodes {
		s.URLs = append(s.URLs, n.WriteURL())
	}
	if r.Prepare != nil {
		r.Prepare(s)
	}
	r.Sources = append(r.Sources, s)
	return s
}

// Pair starts source a, which becomes current, and then source b as its standby. Both send the same series with the same times.
func (r *Rig) Pair() (current, standby *Source) {
	current, standby = r.Source("a"), r.Source("b")
	current.Shards, standby.Shards = 2, 2
	current.Start().WaitAccepted(10)
	r.WaitStandby(current, standby.Start())
	return current, standby
}

// Write sends one request with these samples. While the answer is 503 it sends the request again, since an election may happen at any time.
func (r *Rig) Write(n *Node, group, source string, points ...Point) (status int, answer string) {
	var samples []history.Sample
	for _, p := range points {
		samples = append(samples, p.Sample())
	}
	sent := r.Log.Send(source, samples)
	expect.Eventually(r.T, "an answer but 503", func() (err error) {
		status, answer, err = n.Post("/api/v1/write?highlander_group="+group+"&highlander_source="+source, ContentV1, EncodeV1(points))
		sent.Answered(status)
		return errors.Join(err, expect.ErrorUnless(status != http.StatusServiceUnavailable, "%s", answer))
	})
	return status, answer
}

// WaitStandby waits until one of these sources has been answered 202. Usually this is the source that started last.
func (r *Rig) WaitStandby(sources ...*Source) {
	expect.Eventually(r.T, "202 for a standby", func() error {
		text := ""
		for _, s := range sources {
			if s.Standby.Load() > 0 {
				return nil
			}
			text += s.Summary() + "; "
		}
		return errors.New(text)
	})
}

// WaitAnswered waits until n more requests of each source have been answered with 204 or 202.
func (r *Rig) WaitAnswered(n int64, sources ...*Source) {
	want := map[*Source]int64{}
	for _, s := range sources {
		want[s] = s.Answered() + n
	}
	for _, s := range sources {
		expect.Eventually(r.T, "answers to "+s.Name, func() error { return expect.ErrorUnless(s.Answered() >= want[s], "%s", s.Summary()) })
	}
}

// WaitBacklog waits until the storage's backlog has at least this many samples.
func (r *Rig) WaitBacklog(samples uint64) {
	r.WaitDestination(r.Storage.Name, "to have a backlog", func(d Destination) bool { return d.Backlog.Samples >= samples })
}

// StopSources stops every source after the answer to its last request.
func (r *Rig) StopSources() {
	for _, s := range r.Sources {
		s.Stop()
	}
}

// Finish stops the sources, waits until the storage has everything, and checks that no sample is lost and that all counters add up.
func (r *Rig) Finish() {
	r.T.Helper()
	r.StopSources()
	r.WaitReady().WaitDrained(r.Storage.Name)
	r.WaitCounters()
	r.Check(r.Storage)
}

// LeaderChanged says whether there was an election since Start. After an election the last samples before it may come twice.
func (r *Rig) LeaderChanged() bool { return r.Status().Cluster.Term != r.term }

// Check compares the answers to the sources with the samples at a fake storage, and fails the test for each violation.
func (r *Rig) Check(lts *Storage) {
	r.T.Helper()
	h, rules := r.Log.History(), r.Rules
	stored := lts.Log.History()
	h.Received, h.Alone = stored.Received, stored.Alone
	rules.Repeats = rules.Repeats || r.LeaderChanged() || lts.answerLost
	if r.CountedMayMiss {
		rules.Missing = history.AtMost(r.notDelivered())
	}
	violations := history.Check(h, rules)
	for _, v := range violations[:min(len(violations), 10)] {
		r.T.Error(v)
	}
	if len(violations) > 10 {
		r.T.Errorf("%d violations in all", len(violations))
	}
	accepted := h.AcceptedCount()
	if accepted == 0 {
		r.T.Error("nothing was accepted: the scenario proves nothing")
	}
	for _, problem := range lts.Problems() {
		r.T.Errorf("%s: %s", lts.Name, problem)
	}
	for _, s := range r.Sources {
		for _, problem := range s.Problems() {
			r.T.Errorf("source %s: %s", s.Name, problem)
		}
		r.T.Log(s.Summary())
	}
	r.T.Logf("%d samples were accepted, %d arrived at %s; repetitions are allowed: %v", accepted, len(h.Received), lts.Name, rules.Repeats)
}

// notDelivered returns how many accepted samples the cluster counts as not delivered: deduplicated, dropped, or dead letters.
func (r *Rig) notDelivered() int {
	s := r.Status()
	d, _ := s.Destination(r.Storage.Name)
	n := d.NotDelivered()
	for _, g := range s.Groups {
		n += g.Samples.Deduplicated
	}
	r.T.Logf("%d samples are counted as not delivered: %+v", n, d)
	return int(n)
}
