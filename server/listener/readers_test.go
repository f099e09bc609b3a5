package listener_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/server/listener"
	"github.com/highlander-io/highlander/test/expect"
)

// The number of reading requests is limited. A request's place is free as soon as its answer is written, even if its body has not come yet.
func TestReaderPlaceIsFreeAfterTheAnswer(t *testing.T) {
	left := make(chan struct{}, 1)
	next := listener.LimitRequests(1, 1, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(make([]byte, 1<<16)) // more than is gathered before an answer's head is written
	}))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r)
		left <- struct{}{}
	}))
	defer server.Close()
	conn, err := net.Dial("tcp", server.Listener.Addr().String())
	expect.NoError(t, err)
	defer conn.Close()
	_, _ = io.WriteString(conn, "GET / HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\n")
	expect.EventuallyTrue(t, "a free place, though the body has not come", func() bool { return len(left) == 1 })
}

// The number of reading requests is limited, in all and for each client. A client that does not read its answers keeps no other client from
// reading.
func TestReadersAreBounded(t *testing.T) {
	entered, leave := make(chan struct{}, 4), make(chan struct{})
	handler := listener.LimitRequests(3, 2, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		entered <- struct{}{}
		<-leave
	}))
	ask := func(address string) int {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", http.NoBody)
		r.RemoteAddr = address
		handler.ServeHTTP(w, r)
		return w.Code
	}
	done := make(chan int)
	enter := func(address string) {
		go func() { done <- ask(address) }()
		<-entered
	}
	enter("10.0.0.1:1")
	enter("10.0.0.1:2")
	if got := ask("10.0.0.1:3"); got != http.StatusServiceUnavailable {
		t.Errorf("third of one client: %d, want 503", got)
	}
	enter("10.0.0.2:1")
	if got := ask("10.0.0.3:1"); got != http.StatusServiceUnavailable {
		t.Errorf("fourth of three readers: %d, want 503", got)
	}
	close(leave)
	for range 3 {
		if got := <-done; got != http.StatusOK {
			t.Errorf("reader within the bounds: %d", got)
		}
	}
	if got := ask("10.0.0.1:4"); got != http.StatusOK {
		t.Errorf("reader after the others have left: %d", got)
	}
}

// Answers are built one after another, so that readers leave the processors to writes. A client that does not read delays no other one.
func TestAnswersAreBuiltOneAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		handler := listener.BuildOneAtATime(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, "begin ")
			time.Sleep(time.Second)
			_, _ = io.WriteString(w, "end")
		}))
		request, reading := httptest.NewRequest(http.MethodGet, "/", http.NoBody), make(chan struct{})
		defer close(reading)
		began := time.Now()
		go handler.ServeHTTP(lateReader{httptest.NewRecorder(), reading}, request)
		synctest.Wait()
		gone, giveUp := context.WithCancel(t.Context())
		giveUp()
		handler.ServeHTTP(httptest.NewRecorder(), request.WithContext(gone)) // no answer is built for this client
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, request)
		expect.Equal(t, "answer", w.Body.String(), "begin end")
		expect.Equal(t, "time for two answers", time.Since(began), 2*time.Second)
	})
}

// lateReader is a client that reads nothing until reading is closed.
type lateReader struct {
	http.ResponseWriter
	reading chan struct{}
}

func (l lateReader) Write(p []byte) (int, error) {
	<-l.reading
	return len(p), nil
}
