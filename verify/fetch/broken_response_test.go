package fetch_test

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify/fetch"
)

const emptyConfig = `{"status":"success","data":{"yaml":"global: {}"}}`

// A flaky link can break a response at any byte. That says nothing about the URL, and is not an empty list.
func TestBrokenResponseIsRequestedOnceMore(t *testing.T) {
	readServer := func(e fetch.Endpoint) error {
		server, err := fetch.OpenServer(t.Context(), e)
		if err != nil {
			return err
		}
		return server.ReadRules(t.Context())
	}
	storageAt := func(e fetch.Endpoint) *fetch.Storage {
		return expect.Value(fetch.NewStorage(t.Context(), e, fetch.Tenant{}))
	}
	query := func(e fetch.Endpoint) error {
		_, err := storageAt(e).Query(t.Context(), fetch.Query{Period: period, Series: []labels.Labels{up}})
		return err
	}
	findSidecars := func(e fetch.Endpoint) error {
		has, err := storageAt(e).HasSidecars(t.Context())
		expect.Equal(t, "whether it has sidecars", has, err == nil)
		return err
	}
	for _, tt := range []struct {
		path, body string
		hasLength  bool
		read       func(fetch.Endpoint) error
	}{
		{"/api/v1/status/config", emptyConfig, true, readServer},
		{"/api/v1/status/config", emptyConfig, false, readServer},
		{"/api/v1/status/flags", `{"status":"success","data":{}}`, true, readServer},
		{"/api/v1/query", emptyMatrix, true, query},
		{"/api/v1/stores", `{"data":{"sidecar":[{}]}}`, true, findSidecars},
	} {
		for _, failures := range []int64{1, 2} {
			var requests atomic.Int64
			err := tt.read(serve(t, func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != tt.path {
					fmt.Fprint(w, emptyConfig)
					return
				}
				if tt.hasLength {
					w.Header().Set("Content-Length", fmt.Sprint(len(tt.body)))
				}
				if requests.Add(1) <= failures {
					fmt.Fprint(w, tt.body[:5])
				} else {
					fmt.Fprint(w, tt.body)
				}
			}))
			if failures == 1 {
				expect.NoError(t, err)
			} else {
				expect.Error(t, err, nil, "cut off")
			}
		}
	}
}
