package fetch_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// serveEndless responds with head, and then repeats part. It stops at 1 GiB, so that a test without a limit ends too.
func serveEndless(t *testing.T, head, part string) fetch.Endpoint {
	block := bytes.Repeat([]byte(part), 1+(1<<16)/len(part))
	return serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/api/v1/status/config" {
			fmt.Fprint(w, `{"status":"success","data":{"yaml":"global: {}"}}`)
			return
		}
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("Content-Type", "application/x-streamed-protobuf")
		fmt.Fprint(w, head)
		for range (1 << 30) / len(block) {
			if _, err := w.Write(block); err != nil {
				return
			}
		}
	})
}

func TestEndlessResponseOfAServerIsRefused(t *testing.T) {
	expect.Slow(t)
	server := expect.Value(fetch.OpenServer(t.Context(), serveEndless(t, `{"status":"success","data":[`, `"node",`)))
	_, err := server.LabelValues(t.Context(), "job", period)
	expect.Error(t, err, nil, "at most 64 MiB")
	expect.Error(t, server.ReadRules(t.Context()), nil, "at most 64 MiB")

	samples := string(frame(slices.Repeat([]int64{2000}, 60_000)...))
	server = expect.Value(fetch.OpenServer(t.Context(), serveEndless(t, "", samples)))
	_, err = server.Read(t.Context(), fetch.Read{
		Period: period, Name: func(set labels.Labels) (compare.Series, bool) { return compare.Series{Labels: set}, true },
	})
	expect.Error(t, err, nil, "at most 512 MiB")
}

func TestEndlessResponseOfAStorageIsRefused(t *testing.T) {
	expect.Slow(t)
	const result = `{"status":"success","data":{"resultType":"matrix","result":[`
	long := `{"metric":{"id":"` + strings.Repeat("x", 20_000) + `"},"values":[[2,"1"]]},`
	for _, tt := range []struct{ head, part, want string }{
		{`{"status":"`, "x", "at most 64 MiB"},
		{`{`, `"data":{`, "no query API"},
		{result + `{"metric":{},"values":[`, `[2,"1"],`, "at most 64 MiB"},
		{result, long, "at most 512 MiB"},
	} {
		storage := expect.Value(fetch.NewStorage(t.Context(), serveEndless(t, tt.head, tt.part), fetch.Tenant{}))
		_, err := storage.Query(t.Context(), fetch.Query{Period: period, Series: []labels.Labels{up}})
		expect.Error(t, err, nil, tt.want)
	}
}
