package harness

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/history"
	"github.com/highlander-io/highlander/test/leaks"
)

func TestMain(m *testing.M) { leaks.Main(m) }

func newStorageAndSource(t *testing.T) (*Storage, *Source, *history.Log) {
	log := &history.Log{}
	lts := NewStorage(t, "lts", log)
	return lts, &Source{T: t, Group: "g", Name: "a", URLs: []string{lts.URL()}, Log: log}, log
}

func checkHistory(t *testing.T, log *history.Log, rules history.Rules) {
	t.Helper()
	if v := history.Check(log.History(), rules); len(v) != 0 {
		t.Error(v)
	}
}

// answerNextRequests gives the storage's replies to its next requests, in order. The storage takes all requests after them.
func answerNextRequests(lts *Storage, replies ...Reply) {
	lts.Refuse(func(*Received) *Reply {
		if len(replies) == 0 {
			return nil
		}
		next := replies[0]
		replies = replies[1:]
		return &next
	})
}

// A source that names itself by labels sends a replica label. If this label reaches the storage, the checker reports an unknown sample and
// a lost one.
func TestUnremovedReplicaLabelIsFound(t *testing.T) {
	lts, source, log := newStorageAndSource(t)
	source.Identify, source.Series = ByLabels, 1
	source.Burst(1)
	got := lts.Requests()[0].Samples[0].Series
	want := `__name__="numbered_total",__replica__="a",cluster="g",job="g",series="0"`
	if got != want {
		t.Errorf("sent %s, want %s", got, want)
	}
	v := history.Check(log.History(), history.Rules{})
	if len(v) != 2 || v[0].Kind != history.Invented || v[1].Kind != history.Lost {
		t.Errorf("a label that was not removed must be found, got %v", v)
	}
}

func TestSourceRetriesLikePrometheus(t *testing.T) {
	lts, source, log := newStorageAndSource(t)
	answerNextRequests(lts, Reply{Status: 500}, Reply{Status: 503}, Reply{Drop: true}, Reply{Status: 204, Commit: true}, Reply{Status: 202}, Reply{Status: 400})
	source.Burst(4)
	h := log.History()
	want := [][]int{{500, 503, 0, 204}, {202}, {400}, {204}}
	for i, r := range h.Requests {
		if !slices.Equal(r.Answers, want[i]) {
			t.Errorf("request %d: answers %v, want %v", i, r.Answers, want[i])
		}
	}
	if v := history.Check(h, history.Rules{}); len(v) != 0 {
		t.Error(v)
	}
}

// The storage takes a request and closes the connection without an answer. The source sends the request again, and the checker reports the
// repeated samples.
func TestRepetitionAfterLostAnswerIsFound(t *testing.T) {
	lts, source, log := newStorageAndSource(t)
	answerNextRequests(lts, Reply{Drop: true, Commit: true})
	source.Burst(2)
	v := history.Check(log.History(), history.Rules{})
	if len(v) != source.Series || v[0].Kind != history.Repeated {
		t.Errorf("got %v, want %d repetitions", v, source.Series)
	}
	checkHistory(t, log, history.Rules{Repeats: true})
}

// The last request of a killed source has no answer: its samples may be at the storage or not.
func TestKilledSourceLeavesRequestUncertain(t *testing.T) {
	lts, source, log := newStorageAndSource(t)
	lts.Hang()
	source.Start()
	expect.Eventually(t, "a request in flight", func() error { return expect.ErrorUnless(len(log.History().Requests) > 0, "not yet") })
	source.Kill()
	checkHistory(t, log, history.Rules{})
}

func TestStorageRefusesWrongProtocol(t *testing.T) {
	good := []Point{{Labels: []Label{{Name: "__name__", Value: "x"}}, Time: 1, Value: 1}}
	unsorted := []Point{{Labels: []Label{{Name: "b", Value: "x"}, {Name: "a", Value: "y"}}, Time: 1, Value: 1}}
	tests := []struct {
		name, content, version, encoding string
		body                             []byte
		status                           int
	}{
		{"good 1.0", ContentV1, "0.1.0", "snappy", EncodeV1(good), 204},
		{"good 2.0", ContentV2, "2.0.0", "snappy", encodeV2(good), 204},
		{"no encoding", ContentV1, "0.1.0", "", EncodeV1(good), 400},
		{"wrong version", ContentV2, "0.1.0", "snappy", encodeV2(good), 400},
		{"2.0 under 1.0", ContentV1, "0.1.0", "snappy", encodeV2(good), 400},
		{"1.0 under 2.0", ContentV2, "2.0.0", "snappy", EncodeV1(good), 400},
		{"unsorted labels", ContentV2, "2.0.0", "snappy", encodeV2(unsorted), 400},
		{"no snappy", ContentV1, "0.1.0", "snappy", []byte("hello"), 400},
	}
	for _, tt := range tests {
		lts := NewStorage(t, "lts", &history.Log{})
		req, _ := http.NewRequest(http.MethodPost, lts.URL(), strings.NewReader(string(tt.body)))
		req.Header.Set("Content-Type", tt.content)
		req.Header.Set("Content-Encoding", tt.encoding)
		req.Header.Set("X-Prometheus-Remote-Write-Version", tt.version)
		resp, err := webClient.Do(req)
		expect.NoError(t, err)
		resp.Body.Close()
		if resp.StatusCode != tt.status || (len(lts.Problems()) == 1) != (tt.status == 400) {
			t.Errorf("%s: answered %d, problems %v; want %d", tt.name, resp.StatusCode, lts.Problems(), tt.status)
		}
	}
}

// FreePort does not return a port that another test process has reserved, even if no process listens on it yet.
func TestReservedPortIsNotGivenAgain(t *testing.T) {
	ports.Lock()
	next := ports.next
	ports.Unlock()
	// After an error another process has reserved the port, which does just as well.
	if other, err := net.Listen("unix", fmt.Sprintf("@highlander-test-port-%d", next)); err == nil {
		defer other.Close()
	}
	if got := FreePort(); got == next {
		t.Errorf("port %d is given twice", got)
	}
}

func TestStatusWithMissingSampleIsFound(t *testing.T) {
	var g Group
	g.Samples.Received, g.Samples.Accepted, g.Samples.Rejected = 10, 7, map[string]uint64{"missing_name": 2}
	var d Destination
	d.Samples.Accepted, d.Samples.Delivered, d.Backlog.Samples = 10, 7, 3
	if (Status{Destinations: []Destination{d}}).CheckBalance() != nil {
		t.Error("counters that add up are said not to")
	}
	if (Status{Groups: []Group{g}}).CheckBalance() == nil {
		t.Error("a missing sample is not seen")
	}
}

func TestStageCleansUp(t *testing.T) {
	var order []string
	var dir string
	note := func(s string) func() { return func() { order = append(order, s) } }
	if code := OnStage(func(s *Stage) { s.Cleanup(note("first")); s.Cleanup(note("second")); dir = s.TempDir() }); code != 0 {
		t.Errorf("exit status %d, want 0", code)
	}
	if strings.Join(order, " ") != "second first" {
		t.Errorf("cleaned up in order %v, want second first", order)
	}
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("%s is left (%v)", dir, err)
	}
	order = nil
	code := OnStage(func(s *Stage) {
		s.Cleanup(note("cleaned"))
		s.Fatalf("the message of a failure")
		note("not reached")()
	})
	if code != 1 || strings.Join(order, " ") != "cleaned" {
		t.Errorf("exit status %d after %v, want 1 after cleaned", code, order)
	}
}

// CheckBalance accepts metrics that add up, and reports a difference of one sample in any of them.
func TestMetricsWithMissingSampleAreFound(t *testing.T) {
	m := func(name string, value float64, labels ...string) Metric {
		all := map[string]string{}
		for i := 0; i < len(labels); i += 2 {
			all[labels[i]] = labels[i+1]
		}
		return Metric{name, all, value}
	}
	balanced := Metrics{
		m(received, 7, "tenant", "x", "group", "g", "source", "a"), m(received, 3, "tenant", "x", "group", "g", "source", ""),
		m("highlander_group_samples_accepted_total", 6, "tenant", "x", "group", "g"),
		m("highlander_group_samples_rejected_total", 1, "tenant", "x", "group", "g", "reason", "r"),
		m("highlander_group_samples_rejected_total", 3, "tenant", "x", "group", "g", "reason", "s"),
		m(accepted, 5, "destination", "lts"),
		m("highlander_destination_samples_delivered_total", 2, "destination", "lts"),
		m("highlander_destination_backlog_samples", 1, "destination", "lts"),
		m("highlander_destination_samples_dropped_total", 2, "destination", "lts", "reason", "full"),
		m("highlander_destination_samples_delivered_total", 9, "destination", "other"), m(accepted, 9, "destination", "other"),
		m(standby, 4, "tenant", "x", "group", "g", "source", "b"), m("highlander_group_standby_requests_buffered", 4, "tenant", "x", "group", "g"),
	}
	expect.NoError(t, balanced.CheckBalance())
	for i := range balanced {
		planted := append(Metrics(nil), balanced...)
		planted[i].Value++
		if planted.CheckBalance() == nil {
			t.Errorf("one more in %v goes unnoticed", balanced[i])
		}
		if planted.ReplicatedText() == balanced.ReplicatedText() {
			t.Errorf("a node with one more in %v looks like the others", balanced[i])
		}
	}
}
