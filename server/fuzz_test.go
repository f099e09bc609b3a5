package server_test

import (
	"github.com/highlander-io/highlander/api"

	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
)

// FuzzAdmin sends arbitrary commands to the admin socket of a running node. Each answer has one JSON value and a documented status. No
// command stops the node, and the counters balance.
func FuzzAdmin(f *testing.F) {
	paths := []string{"/v1/source", "/v1/destination", "/v1/dead-letter"}
	for _, seed := range []struct {
		path byte
		body string
	}{
		{0, `{"op":"promote","group":"g","source":"b"}`}, {0, `{"op":"weight","group":"g","source":"a","weight":18446744073709551615}`},
		{0, `{"op":"unpin","tenant":"","group":"g"}`}, {0, `{"op":"forget","group":"g","source":"a"}`},
		{1, `{"op":"pause","name":"lts"}`}, {1, `{"op":"resume","name":"lts"}`}, {1, `{"op":"skip","name":"lts","to":9}`},
		{2, `{"op":"purge"}`}, {2, `{"op":"retry","id":"x"}`}, {2, ``}, {0, `null`},
	} {
		f.Add(seed.path, seed.body, "group=g&tenant=")
	}
	f.Add(byte(0), `{}`, "group=%zz;tenant=\xff")
	n := start(f, withDestination(newStorage(f).URL))
	for _, source := range []string{"a", "b"} {
		n.write("?highlander_group=g&highlander_source="+source, time.Now().UnixMilli())
	}
	routes := n.AdminHandler()
	f.Fuzz(func(t *testing.T, path byte, body, query string) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		ask := func(method, path, body string, want ...int) {
			t.Helper()
			request := httptest.NewRequest(method, path, strings.NewReader(body)).WithContext(ctx)
			request.URL.RawQuery = query
			answer := httptest.NewRecorder()
			routes.ServeHTTP(answer, request)
			if !slices.Contains(want, answer.Code) || !json.Valid(answer.Body.Bytes()) {
				t.Fatalf("%s %s was answered %d %q", method, path, answer.Code, answer.Body)
			}
		}
		ask(http.MethodPost, paths[int(path)%len(paths)], body, 200, 400, 404, 409, 503)
		ask(http.MethodGet, "/v1/status", "", 200)
		ask(http.MethodGet, "/v1/dead-letters", "", 200)
		checkCountersBalance(t, n.Status(t.Context()))
	})
}

func checkCountersBalance(t *testing.T, status api.Document) {
	t.Helper()
	for _, g := range status.Groups {
		samples, standby := g.Samples, g.Standby
		if !samples.Balanced() || standby.Requests != uint64(standby.Buffered)+standby.Discarded+standby.Backfilled {
			t.Fatalf("counters of group %q: %+v %+v", g.Name, samples, standby)
		}
	}
	for _, d := range status.Destinations {
		sum := d.Samples.Delivered + d.Backlog.Samples + d.Samples.DeadLetter
		for _, dropped := range d.Samples.Dropped {
			sum += dropped
		}
		expect.Equal(t, "accepted samples of destination "+d.Name, d.Samples.Accepted, sum)
	}
}
