package listener

import (
	"bytes"
	"net/http"
	"sync"
)

// LimitRequests serves at most total requests at once, and at most perClient requests of one client address. It answers all others 503. So
// a client that does not read its answers cannot shut out other clients.
func LimitRequests(total, perClient int, next http.Handler) http.Handler {
	var mu sync.Mutex
	all, of := 0, make(map[string]int)
	enter := func(client string) bool {
		mu.Lock()
		defer mu.Unlock()
		if all >= total || of[client] >= perClient {
			return false
		}
		all++
		of[client]++
		return true
	}
	leave := func(client string) {
		mu.Lock()
		defer mu.Unlock()
		all--
		if of[client]--; of[client] == 0 {
			delete(of, client)
		}
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		client := hostOf(r.RemoteAddr)
		if !enter(client) {
			w.Header().Set("Retry-After", "1")
			http.Error(w, "too many readers; try again", http.StatusServiceUnavailable)
			return
		}
		defer leave(client)
		if r.ContentLength != 0 { // with this header, net/http does not wait for the body, and the request soon gives up its place
			w.Header().Set("Connection", "close")
		}
		next.ServeHTTP(w, r)
	})
}

// BuildOneAtATime lets next build one answer at a time, in memory. Many answers at once would take the processors from the writes. An
// answer is sent while the next one is built, so a client that does not read delays no other client.
func BuildOneAtATime(next http.Handler) http.Handler {
	building := make(chan struct{}, 1)
	build := func(w http.ResponseWriter, r *http.Request) {
		select {
		case building <- struct{}{}:
			defer func() { <-building }()
			next.ServeHTTP(w, r)
		case <-r.Context().Done(): // the client has given up
		}
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := bufferedAnswer{ResponseWriter: w}
		build(&answer, r)
		_, _ = answer.body.WriteTo(w) // it fails only if the client is gone
	})
}

// bufferedAnswer keeps the body of an answer in memory.
type bufferedAnswer struct {
	http.ResponseWriter
	body bytes.Buffer
}

func (a *bufferedAnswer) Write(p []byte) (int, error) { return a.body.Write(p) }
