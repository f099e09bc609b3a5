package fetch_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify/fetch"
)

func TestURLOfSeveralServersIsRefused(t *testing.T) {
	for name, tt := range map[string]struct {
		serverOf  func(request, connection int) int
		isRefused bool
	}{
		"one server":                {serverOf: func(int, int) int { return 0 }},
		"a server that restarts":    {serverOf: func(request, _ int) int { return min(request/10, 1) }},
		"a choice by request":       {serverOf: func(request, _ int) int { return request % 2 }, isRefused: true},
		"a choice by connection":    {serverOf: func(_, connection int) int { return connection % 2 }, isRefused: true},
		"a server of little weight": {serverOf: func(request, _ int) int { return min(request%10, 1) }, isRefused: true},
	} {
		for _, runtimeStatus := range []int{http.StatusOK, http.StatusForbidden} {
			var mu sync.Mutex
			requests, connections := 0, map[string]int{}
			_, err := fetch.OpenServer(t.Context(), serve(t, func(w http.ResponseWriter, r *http.Request) {
				mu.Lock()
				defer mu.Unlock()
				requests++
				if _, isKnown := connections[r.RemoteAddr]; !isKnown {
					connections[r.RemoteAddr] = len(connections)
				}
				server := tt.serverOf(requests, connections[r.RemoteAddr])
				switch {
				case r.URL.Path == "/api/v1/status/runtimeinfo":
					w.WriteHeader(runtimeStatus)
					fmt.Fprintf(w, `{"status":"success","data":{"startTime":"08:0%d"}}`, server)
				case runtimeStatus == http.StatusOK:
					fmt.Fprint(w, emptyConfig)
				default:
					fmt.Fprintf(w, `{"status":"success","data":{"yaml":"global: {external_labels: {r: r%d}}"}}`, server)
				}
			}))
			what := fmt.Sprintf("%s, status %d, error %v: whether it", name, runtimeStatus, err)
			expect.Equal(t, what+" is refused", errors.Is(err, fetch.ErrSeveralServers), tt.isRefused)
			expect.Equal(t, what+" is read", err == nil, !tt.isRefused)
		}
	}
}

func TestServerBehindAProxyThatDeniesSomeRequestsIsOneServer(t *testing.T) {
	var requests atomic.Int64
	_, err := fetch.OpenServer(t.Context(), serve(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path != "/api/v1/status/runtimeinfo":
			fmt.Fprint(w, emptyConfig)
		case requests.Add(1)%4 == 0:
			w.WriteHeader(http.StatusForbidden)
		default:
			fmt.Fprint(w, `{"status":"success","data":{"startTime":"08:00"}}`)
		}
	}))
	expect.NoError(t, err)
}

// A server passes a read of older times on to its remote_read storage, which may hang.
func TestCheckOfAServerReadsOnlyThePresent(t *testing.T) {
	var from atomic.Int64
	server := expect.Value(fetch.OpenServer(t.Context(), serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/api/v1/read" {
			fmt.Fprint(w, emptyConfig)
			return
		}
		var read prompb.ReadRequest
		expect.NoError(t, read.Unmarshal(expect.Value(snappy.Decode(nil, expect.Value(io.ReadAll(r.Body))))))
		from.Store(read.Queries[0].StartTimestampMs)
		w.WriteHeader(http.StatusForbidden)
	})))
	expect.Error(t, server.CheckRead(t.Context()), nil, "403")
	expect.Equal(t, "it is recent", time.Since(time.UnixMilli(from.Load())) < time.Hour, true)
}
