package delivery

import (
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/prompeer/store"
)

// account is the one account of the storages.
var account = store.Account{Path: "/push"}

// fault is what happens to one request.
type fault struct {
	status        int  // the response, without a look at the request
	losesResponse bool // the request is carried out, and the connection breaks
}

type point struct {
	series string
	time   int64
}

// storage adds faults and counters to a store.
type storage struct {
	*store.Store

	mu       sync.Mutex
	fault    func(*prompb.WriteRequest) fault
	requests int
	samples  int // in all requests
}

func newStorage(t testing.TB, k store.Kind) *storage {
	s := &storage{Store: store.New(t, k)}
	s.Write(account, &prompb.WriteRequest{}) // a storage that scrapes itself begins now
	return s
}

func (s *storage) change(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
}

func (s *storage) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	req := s.Receive(w, r)
	if req == nil {
		return
	}
	var f fault
	var status int
	var text string
	s.change(func() {
		floats, _ := req.Samples()
		s.requests++
		s.samples += floats
		if s.fault != nil {
			f = s.fault(&req.WriteRequest)
		}
		if status = f.status; status == 0 {
			status, text = s.Handle(w, req)
		}
	})
	time.Sleep(max(s.Latency, time.Millisecond))
	if f.losesResponse {
		panic(http.ErrAbortHandler)
	}
	w.WriteHeader(status)
	_, _ = io.WriteString(w, text)
}

// points returns the samples of the sources.
func (s *storage) points() map[point]bool {
	all := map[point]bool{}
	for _, series := range s.Read() {
		name := series.Labels.Get(model.MetricNameLabel)
		for _, m := range series.Samples {
			if name[0] == 'm' {
				all[point{name, m.Time}] = true
			}
		}
	}
	return all
}
