package egress_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/snappy"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/test/expect"
)

func TestEmptyProbeOfAStorageThatAcceptsOnlyVersion2(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.Header.Get("Content-Type"), "write.v2") {
			w.WriteHeader(http.StatusUnsupportedMediaType)
			return
		}
		var request writev2.Request
		err := request.Unmarshal(expect.Value(snappy.Decode(nil, expect.Value(io.ReadAll(r.Body)))))
		if err != nil || len(request.Symbols) != 1 || len(request.Timeseries) > 0 {
			t.Errorf("want an empty request, got %+v, %v", request, err)
		}
		w.Header().Set("X-Prometheus-Remote-Write-Samples-Written", "0")
		w.WriteHeader(http.StatusNoContent)
	}))
	defer server.Close()
	d := &config.RemoteWrite{Name: "lts", URL: server.URL, ProtobufMessage: config.MessageV2}
	_, err := egress.Probe(t.Context(), d, "", time.Time{})
	expect.NoError(t, err)
}
