package web

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

func TestOtherSitesCannotWrite(t *testing.T) {
	handler := refuseOtherSites(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) }))
	const other = "https://other.example"
	for name, c := range map[string]struct {
		method string
		header http.Header
		want   int
	}{
		"a page writes":              {http.MethodPost, http.Header{"Origin": {other}}, http.StatusForbidden},
		"a page links to the status": {http.MethodGet, http.Header{"Sec-Fetch-Site": {"cross-site"}}, http.StatusNoContent},
		"a script reloads":           {http.MethodPost, http.Header{}, http.StatusNoContent},
		"a proxy adds an Origin":     {http.MethodPost, http.Header{"Origin": {other}, "Content-Encoding": {"snappy"}}, http.StatusNoContent},
	} {
		request, response := httptest.NewRequestWithContext(t.Context(), c.method, "/api/v1/write", nil), httptest.NewRecorder()
		request.Header = c.header
		handler.ServeHTTP(response, request)
		expect.Equal(t, name, response.Code, c.want)
	}
}
