package standby_test

import (
	"bytes"
	"context"
	"errors"
	"hash/fnv"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/leaks"
)

func TestMain(m *testing.M) { leaks.Main(m) }

const singleCopies = "highlander_standby_buffer_single_copy_requests"

// cluster is a few nodes in one process. Requests between them stay in memory.
type cluster struct {
	*testing.T
	bytes int64 // size of each node's buffer
	nodes []*node
	logs  bytes.Buffer
	log   *slog.Logger // one for all nodes, because its lock guards logs
}

// node is one node of a cluster. A restart replaces its buffer.
type node struct {
	*standby.Buffer
	c       *cluster
	name    string
	dir     string // directory of its buffers
	metrics *prometheus.Registry
	stop    func() // ends the node's leadership

	mu      sync.Mutex
	down    bool          // other nodes cannot reach this one
	silent  bool          // the node reads requests and does not answer
	slow    time.Duration // pause before an answer, and before each part of it
	short   error         // error of a disk that is short of space; nil: there is space
	current string        // the source that is current here; its switchover is open
	fatal   error         // why the node has asked to end its process
	counts  error         // why counts cannot be committed
	got     int64         // bytes in the requests of other nodes
}

// run calls test with a cluster of this number of nodes, in a synctest bubble. The first node leads.
func run(t *testing.T, nodes int, test func(c *cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{T: t, bytes: 1 << 30}
		c.log = slog.New(slog.NewTextHandler(&c.logs, nil))
		for i := range nodes {
			n := &node{c: c, name: "n" + strconv.Itoa(i+1), dir: t.TempDir()}
			c.nodes = append(c.nodes, n)
			n.restart()
			defer n.resign()
		}
		c.nodes[0].lead(nil)
		test(c)
	})
}

// logged returns how often a text is in the log output.
func (c *cluster) logged(text string) int {
	synctest.Wait()
	return strings.Count(c.logs.String(), text)
}

// restart gives a node an empty buffer, as after a restart of its process.
func (n *node) restart() {
	n.resign()
	n.metrics = prometheus.NewRegistry()
	buffer := standby.New(n.c.bytes, standby.Deps{
		Dir: n.dir, Nodes: n.voters, Logger: n.c.log, Registerer: n.metrics,
		Needed: func(s standby.Source) (is bool) { n.set(func(n *node) { is = s.Name != n.current }); return is },
		Commit: func(context.Context) (err error) { n.set(func(n *node) { err = n.counts }); return err },
		Room:   func() (err error) { n.set(func(n *node) { err = n.short }); return err },
		Fatal:  func(err error) { n.set(func(n *node) { n.fatal = err }) },
		Now:    time.Now,
	})
	n.set(func(n *node) { n.Buffer = buffer })
}

func (n *node) voters() (voters []standby.Node) {
	for _, other := range n.c.nodes {
		if other != n {
			other.set(func(o *node) {
				voters = append(voters, standby.Node{Name: o.name, Voter: true, Reachable: !o.down, Via: o})
			})
		}
	}
	return voters
}

// set changes the test settings of a node, or reads them.
func (n *node) set(change func(n *node)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change(n)
}

func (n *node) setDown(is bool) { n.set(func(n *node) { n.down = is }) }

// lead makes the node the leader and waits until it is ready.
func (n *node) lead(counted map[standby.Source]fsm.StandbyCounters) {
	ctx, cancel := context.WithCancel(n.c.Context())
	done, ready := make(chan struct{}), make(chan struct{})
	buffer := n.Buffer
	go func() {
		defer close(done)
		buffer.Lead(ctx, counted, func() { close(ready) })
	}()
	n.stop = func() { cancel(); <-done }
	select {
	case <-ready:
	case <-time.After(time.Hour):
		n.c.Fatalf("%s does not get ready", n.name)
	}
}

func (n *node) resign() {
	if n.stop != nil {
		n.stop()
		n.stop = nil
	}
}

// RoundTrip serves a request of another node.
func (n *node) RoundTrip(r *http.Request) (_ *http.Response, err error) {
	n.mu.Lock()
	down, silent, slow, buffer := n.down, n.silent, n.slow, n.Buffer
	n.got += r.ContentLength
	n.mu.Unlock()
	time.Sleep(slow)
	if silent {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	if down {
		return nil, errors.New("connection refused")
	}
	defer func() {
		if recover() != nil {
			err = io.ErrUnexpectedEOF
		}
	}()
	w := httptest.NewRecorder()
	buffer.Handler().ServeHTTP(w, r)
	answer := w.Result()
	answer.Body = slowBody{answer.Body, slow}
	return answer, nil
}

type slowBody struct {
	io.ReadCloser
	slow time.Duration
}

func (b slowBody) Read(p []byte) (int, error) {
	time.Sleep(b.slow)
	return b.ReadCloser.Read(p)
}

func source(name string) standby.Source {
	return standby.Source{Group: fsm.GroupID{Tenant: "t", Name: "g"}, Name: name}
}

// request returns a request of a source whose body is this text.
func request(name, text string) standby.Request {
	id := fnv.New128a()
	_, _ = id.Write([]byte(name + "/" + text))
	return standby.Request{ID: fsm.RequestID(id.Sum(nil)), Source: source(name), Protocol: wire.V1, Body: []byte(text)}
}

func isStandby() error { return nil }

// add sends a request of a source to the node.
func (n *node) add(name, text string) error {
	return n.Add(n.c.Context(), request(name, text), isStandby)
}

func (n *node) mustAdd(name string, texts ...string) {
	n.c.Helper()
	for _, text := range texts {
		if err := n.add(name, text); err != nil {
			n.c.Fatalf("%s: %v", text, err)
		}
	}
}

// texts returns the bodies of a source's requests on this node, in order.
func (n *node) texts(name string) (texts []string) {
	n.c.Helper()
	for _, it := range n.List(source(name)) {
		text, err := n.Read(it)
		expect.NoError(n.c, err)
		texts = append(texts, string(text))
	}
	n.TakeBefore(source(name), 0) // so that reading does not count as a backfill
	return texts
}

func (n *node) mustHave(name string, want ...string) {
	n.c.Helper()
	if got := n.texts(name); !slices.Equal(got, want) {
		n.c.Fatalf("%s has of %s: %q, want %q", n.name, name, got, want)
	}
}

func (n *node) expectMetric(name string, want float64) {
	n.c.Helper()
	families, err := n.metrics.Gather()
	expect.NoError(n.c, err)
	for _, f := range families {
		if m := f.GetMetric()[0]; f.GetName() == name && m.GetGauge().GetValue()+m.GetCounter().GetValue() != want {
			n.c.Errorf("%s is %v, want %v", name, m, want)
		}
	}
}

// settle waits until everything that is due has happened.
func settle() { time.Sleep(10 * time.Second) }
