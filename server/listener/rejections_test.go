package listener_test

import (
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"testing"
	"time"

	"github.com/highlander-io/highlander/server/listener"
	"github.com/highlander-io/highlander/test/expect"
)

func TestWritesThatLoseAllSamplesAreObserved(t *testing.T) {
	socket := expect.Value(net.Listen("tcp", "127.0.0.1:0"))
	respond := func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(expect.Value(strconv.Atoi(r.URL.Path[1:])))
	}
	port := listener.New("web port", socket, 8, &http.Server{Handler: http.HandlerFunc(respond)})
	port.Rejections = &listener.Rejections{Now: time.Now}
	port.ObserveDenied = func(w http.ResponseWriter, _ *http.Request) bool {
		w.Header().Set("Observed", "yes")
		return true
	}
	served := make(chan error)
	go func() { served <- port.Serve("", slog.New(slog.DiscardHandler)) }()
	defer func() { expect.NoError(t, port.ShutDown(time.Second), <-served) }()
	for _, tt := range []struct {
		status     int
		encoding   string
		isObserved bool
	}{
		{401, "snappy", true}, {401, "zstd", true}, {403, "", true}, {404, "snappy", true}, {405, "snappy", true},
		{413, "snappy", true}, {415, "snappy", true}, {415, "gzip", true},
		{204, "snappy", false}, {503, "snappy", false}, {400, "snappy", false},
		{415, "zstd", false}, {415, "highlander-compact", false}, {412, "highlander-compact", false},
	} {
		r := expect.Value(http.NewRequest(http.MethodPost, fmt.Sprintf("http://%s/%d", socket.Addr(), tt.status), nil))
		r.Header.Set("Content-Encoding", tt.encoding)
		response := expect.Value(http.DefaultClient.Do(r))
		expect.NoError(t, response.Body.Close())
		expect.Equal(t, fmt.Sprint(tt), response.Header.Get("Observed") != "", tt.isObserved)
	}
}
