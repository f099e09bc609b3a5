package client_test

import (
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/prometheus/common/config"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

func TestMessageAndOutcomeOfDocuments(t *testing.T) {
	const page = "<html>\r\n<head><title>Blocked &amp; logged</title></head><body>too old sample</body></html>"
	const grpc = "rpc error: code = ResourceExhausted desc = grpc: received message larger than max (5242880 vs. 4194304)"
	for _, tt := range []struct {
		status int
		body   string
		want   client.Outcome
		text   string
	}{
		{200, page, client.NotAllowed, `"Blocked & logged"`},
		{400, page, client.NotAllowed, `"Blocked & logged"`},
		{409, page, client.NotAllowed, "web page"},
		{422, "\ufeff<h1>Bad <b>request</b></h1>", client.Refused, "Bad request"},
		{400, "<html><body><h1>400 Bad request</h1>", client.NotAllowed, "400 Bad request"},
		{413, page, client.TooLarge, "Blocked & logged"},
		{429, page, client.Limited, "Blocked & logged"},
		{500, "<html><title>too old sample</title>", client.Retry, "too old sample"},
		{400, `label value too long: {page="<html><body>"}`, client.Refused, "label value too long"},
		{403, "<Error><Message>no such workspace</Message></Error>", client.NotAllowed, "403: no such workspace"},
		{404, "{\n  \"error\": \"database not found: \\\"a\\\"\"\n}", client.NotAllowed, `404: database not found: "a"`},
		{400, `{"error":{"type":"x","reason":"outside of the range"},"status":400}`, client.Refused, "400: outside of the"},
		{401, `{"error":"Unauthorized","Message":"token has expired"}`, client.NotAllowed, "401: token has expired"},
		{403, `{"errors":[{"detail":"no quota"}]}`, client.NotAllowed, "403: no quota"},
		{400, `{"code":17}`, client.Refused, `{"code":17}`},
		{500, grpc, client.TooLarge, "larger than max"},
		{503, "grpc: trying to send message larger than max (5 vs. 4)", client.TooLarge, "larger than max"},
		{500, `failed for {error="message larger than max"}`, client.Retry, "failed"},
	} {
		a := answerTo(t, request(), tt.status, http.Header{"Content-Type": {"text/plain"}}, tt.body)
		if a.Outcome != tt.want || !strings.Contains(a.String(), tt.text) {
			t.Errorf("%d %q: %s, %s; want %s, %q", tt.status, tt.body, a.Outcome, a, tt.want, tt.text)
		}
	}
}

func TestLimitOnActiveSeriesIsARefusal(t *testing.T) {
	const text = "the tenant exceeded the active series limit, set to 5 (err-mimir-max-active-series)"
	a := answerTo(t, client.Request{Protocol: wire.V2, Samples: 10}, 429, http.Header{samplesWritten: {"10"}}, text)
	if a.Outcome != client.Refused || a.Reason != client.Other || !a.Partial || a.Confirmed {
		t.Errorf("%+v", a)
	}
}

func TestThanosCountsWhatItRefuses(t *testing.T) {
	const node = "forwarding request to endpoint {127.0.0.1:19321 }: writing locally: "
	const old, exemplars = "add 3 samples: out of bounds", "add 9 exemplars: duplicate exemplar"
	for body, want := range map[string]client.Answer{
		node + old + "\n": {Reason: client.TooOld, Confirmed: true, Written: 7},
		node + "2 errors: " + exemplars + "; " + old:  {Reason: client.TooOld, Confirmed: true, Written: 7},
		"2 errors: " + node + old + "; " + node + old: {Reason: client.TooOld, Confirmed: true, Written: 4},
		node + "add 30 samples: out of order sample":  {Reason: client.OutOfOrder, Confirmed: true},
		node + exemplars: {Confirmed: true, Written: 10},

		node + old + "; add 1 series: out of order labels":     {Reason: client.Other},
		node + old + "; " + node + "context deadline exceeded": {Reason: client.Other},
	} {
		a := answerTo(t, client.Request{Protocol: wire.V1, Samples: 10}, 409, nil, body)
		got := client.Answer{Reason: a.Reason, Confirmed: a.Confirmed, Written: a.Written}
		expect.Equal(t, body, got, want)
		expect.Equal(t, "is delivered", a.Outcome == client.Delivered, want.Reason == "")
	}
}

func TestVictoriaMetricsIsRecognised(t *testing.T) {
	named := http.Header{"X-Server-Hostname": {"vm-1"}}
	expect.Equal(t, "with the header", answerTo(t, request(), 204, named, "").NamesHost, true)
	expect.Equal(t, "without it", answerTo(t, request(), 204, nil, "").NamesHost, false)
}

func TestOnlyCredentialsInTheURLAreMasked(t *testing.T) {
	echo := serve(t, func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, strings.ReplaceAll(r.URL.RawQuery, "&", " "), http.StatusNotFound)
	})
	query := "?db=prometheus&p=pass%2Fword&code=0123456789abcdef0123456789abcdef"
	a := open(t, client.Options{URL: echo + query}).Send(t.Context(), request())
	expect.Equal(t, "text", a.Text, "db=prometheus p=<secret> code=<secret>")
}

func TestRefusalOfForwardProxyNamesIt(t *testing.T) {
	for _, tt := range []struct {
		scheme string
		status int
		want   client.Outcome
		text   string
	}{
		{"https", 403, client.NotAllowed, "the proxy PROXY refuses CONNECT to 127.0.0.1:9: Forbidden"},
		{"https", 407, client.NotAllowed, "refuses CONNECT to 127.0.0.1:9: Proxy Authentication Required"},
		{"https", 503, client.Retry, "refuses CONNECT to 127.0.0.1:9: Service Unavailable"},
		{"http", 403, client.NotAllowed, "HTTP 403: ERROR (through the proxy PROXY: ERR_ACCESS_DENIED 0)"},
	} {
		proxy := expect.Value(url.Parse(serve(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Squid-Error", "ERR_ACCESS_DENIED 0")
			w.WriteHeader(tt.status)
			_, _ = io.WriteString(w, "<html><title>ERROR</title></html>")
		})))
		o := client.Options{URL: tt.scheme + "://127.0.0.1:9/write"} // the proxy forwards nothing
		o.HTTP.ProxyURL = config.URL{URL: proxy}
		a := open(t, o).Send(t.Context(), request())
		if a.Outcome != tt.want || a.Cut || !strings.Contains(a.String(), strings.Replace(tt.text, "PROXY", proxy.Host, 1)) {
			t.Errorf("%s, %d: %s, %s", tt.scheme, tt.status, a.Outcome, a)
		}
	}
}
