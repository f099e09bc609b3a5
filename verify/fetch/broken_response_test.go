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

// A flaky link can break a response at any byte. That says nothing about the URL.
func TestBrokenResponseIsRequestedOnceMore(t *testing.T) {
	const configuration = `{"status":"success","data":{"yaml":"global: {}"}}`
	for body, read := range map[string]func(fetch.Endpoint) error{
		configuration: func(e fetch.Endpoint) error {
			_, err := fetch.OpenServer(t.Context(), e)
			return err
		},
		emptyMatrix: func(e fetch.Endpoint) error {
			storage := expect.Value(fetch.NewStorage(t.Context(), e, fetch.Tenant{}))
			_, err := storage.Query(t.Context(), fetch.Query{Period: period, Series: []labels.Labels{up}})
			return err
		},
	} {
		for _, failures := range []int64{1, 2} {
			var requests atomic.Int64
			err := read(serve(t, func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Length", fmt.Sprint(len(body)))
				if requests.Add(1) <= failures {
					fmt.Fprint(w, body[:5])
				} else {
					fmt.Fprint(w, body)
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
