package client_test

import (
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

const (
	samplesWritten    = "X-Prometheus-Remote-Write-Samples-Written"
	histogramsWritten = "X-Prometheus-Remote-Write-Histograms-Written"
)

// answerTo sends a request to a destination that answers with this status, header and body.
func answerTo(t *testing.T, r client.Request, status int, header http.Header, body string) client.Answer {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		maps.Copy(w.Header(), header)
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	}))
	defer server.Close()
	return expect.Value(client.New(client.Options{URL: server.URL})).Send(t.Context(), r)
}

func TestClassifyStatus(t *testing.T) {
	wrote := func(s, h string) http.Header {
		return http.Header{samplesWritten: {s}, histogramsWritten: {h}}
	}
	for _, tt := range []struct {
		status  int
		header  http.Header
		p       wire.Protocol
		want    client.Outcome
		after   time.Duration
		partial bool
		written uint64
	}{
		{status: 200, p: wire.V1, want: client.Delivered},
		{status: 204, p: wire.V1, want: client.Delivered},
		{status: 204, p: wire.V1, header: wrote("0", "0"), want: client.Delivered}, // some receivers count nothing of 1.0
		{status: 204, p: wire.V2, want: client.WrongProtocol},
		{status: 204, p: wire.V2, header: wrote("3", "4"), want: client.Delivered, written: 7},
		{status: 204, p: wire.V2, header: wrote("0", ""), want: client.Delivered},
		{status: 204, p: wire.V2, header: wrote("x", ""), want: client.WrongProtocol},
		{status: 400, p: wire.V1, want: client.Refused},
		{status: 400, p: wire.V1, header: wrote("10", "0"), want: client.Refused},
		{status: 400, p: wire.V2, header: wrote("0", "0"), want: client.Refused},
		{status: 400, p: wire.V2, header: wrote("2", "0"), want: client.Refused, partial: true, written: 2},
		{status: 400, p: wire.V2, header: wrote("6", "4"), want: client.Delivered, written: 10},
		{status: 408, p: wire.V1, want: client.TimedOut},
		{status: 409, p: wire.V1, want: client.Refused, partial: true},
		{status: 413, p: wire.V1, want: client.TooLarge},
		{status: 415, p: wire.V1, want: client.NotAllowed},
		{status: 415, p: wire.V2, want: client.WrongProtocol},
		{status: 422, p: wire.V1, want: client.Refused},
		{status: 425, p: wire.V1, want: client.Retry},
		{status: 429, p: wire.V1, want: client.Limited},
		{status: 429, p: wire.V1, header: http.Header{"Retry-After": {"7"}}, want: client.Limited, after: 7 * time.Second},
		{status: 500, p: wire.V1, want: client.Retry},
		{status: 504, p: wire.V1, want: client.TimedOut},
		{status: 529, p: wire.V1, want: client.Retry},
	} {
		a := answerTo(t, client.Request{Protocol: tt.p, Samples: 10}, tt.status, tt.header, "words")
		if a.Outcome != tt.want || a.RetryAfter != tt.after || a.Partial != tt.partial || a.Written != tt.written || a.Status != tt.status {
			t.Errorf("%d, protocol %d, %v: %s, %+v", tt.status, tt.p, tt.header, a.Outcome, a)
		}
		if (a.Reason != "") != (a.Outcome == client.Refused) {
			t.Errorf("%d is %s for reason %q", tt.status, a.Outcome, a.Reason)
		}
	}
	for _, status := range []int{301, 304, 401, 403, 404, 405, 407} {
		if a := answerTo(t, client.Request{}, status, nil, ""); a.Outcome != client.NotAllowed {
			t.Errorf("%d is %s", status, a.Outcome)
		}
	}
	if a := answerTo(t, client.Request{Protocol: wire.V2}, 204, nil, ""); a.Outcome != client.Delivered {
		t.Error("a request without samples has nothing to confirm")
	}
	if a := answerTo(t, client.Request{Protocol: wire.V2}, 400, wrote("0", "0"), ""); a.Outcome != client.Refused {
		t.Error("a refused request without samples counts as delivered")
	}
}

func TestUnknownPathBlamesNoSeries(t *testing.T) {
	const old = `remoteAddr: "10.0.0.1:4711, X-Forwarded-For: 10.0.0.2"; requestURI: /api/v1/write?a=b; `
	for body, want := range map[string]client.Outcome{
		`unsupported path requested: "/api/v1/write"`:                          client.NotAllowed,
		`missing -http.pathPrefix="/vm" in the requested path "/api/v1/write"`: client.NotAllowed,
		old + `unsupported path requested: "/api/v1/write"`:                    client.NotAllowed,
		old + `cannot parse a series`:                                          client.Refused,
		`label too long: {error="unsupported path requested"}`:                 client.Refused,
	} {
		expect.Equal(t, body, answerTo(t, client.Request{Samples: 1}, 400, nil, body).Outcome, want)
	}
}

// A proxy may answer 200 with its page for logins or for maintenance. The storage has not got the samples then.
func TestWebPageIsNoDelivery(t *testing.T) {
	for body, want := range map[string]client.Outcome{
		"\n<!DOCTYPE html>\n<title>Sign in</title>": client.NotAllowed,
		"<html><body>Back soon</body></html>":       client.NotAllowed,
		"<!-- Copyright -->\n<!DOCTYPE html>":       client.NotAllowed,
		"\ufeff<!doctype html>":                     client.NotAllowed,
		`<?xml version="1.0"?><html>`:               client.NotAllowed,
		`<script>location="/login"</script>`:        client.NotAllowed,
		`<meta http-equiv="refresh" content="0">`:   client.NotAllowed,
		`<?xml version="1.0"?><Ok/>`:                client.Delivered,
		`{"status":"success"}`:                      client.Delivered,
	} {
		for _, protocol := range []wire.Protocol{wire.V1, wire.V2} {
			a := answerTo(t, client.Request{Protocol: protocol}, 200, nil, body)
			if a.Outcome != want || strings.Contains(a.Text, "web page") != (want == client.NotAllowed) {
				t.Errorf("%q, protocol %d: %s, %s", body, protocol, a.Outcome, a)
			}
		}
	}
}

// These are the texts with which storages refuse samples. Those marked "seen" came from the real product, the others are from its source
// code.
func TestClassifyWords(t *testing.T) {
	for _, tt := range []struct {
		product string
		status  int
		body    string
		want    client.Reason // empty: too large
	}{
		{"Prometheus 2.42, seen", 400, "out of order sample\n", client.OutOfOrder},
		{"Prometheus 2.42, seen", 400, "out of bounds\n", client.TooOld},
		{"Prometheus 2.42, seen", 400, "duplicate sample for timestamp\n", client.Duplicate},
		{"Prometheus 2.42, seen", 400, "snappy: corrupt input\n", client.Other},
		{"Prometheus 3.11, seen", 400, "too old sample\n", client.TooOld}, // with out_of_order_time_window
		{"Prometheus 3.11, seen", 400, "duplicate sample for timestamp 1797496206785; overrides not allowed: existing 1, new value 2\n", client.Duplicate},
		{"Prometheus 3.11, seen", 400, "out of bounds: timestamp is too far in the future\n", client.Other},
		{"Prometheus 3.11, 2.0, seen", 400, `out of order sample for series {__name__="v"}` + "\n", client.OutOfOrder},
		{"Prometheus 3.11, 2.0, seen", 400, `invalid labels for series, labels {__name__="y", b="1", b="2"}, duplicated label b` + "\n", client.Other},
		{"Prometheus 3.11, 2.0", 400, "out of bounds for series {__name__=\"v\"}\nout of order sample for series {__name__=\"w\"}\n", client.TooOld},
		{"Prometheus 3.11, 2.0", 400, "out of order sample for series {__name__=\"v\"}\ninvalid metric name or labels, got {a=\"b\"}\n", client.Other},
		{"Prometheus 2.42, seen", 500, "too old sample\n", client.TooOld}, // with out_of_order_time_window
		{"Prometheus 2.42, seen", 500, "native histograms are disabled\n", client.Other},
		{"any", 400, `label value too long for series {__name__="errors", error="out of order sample"}`, client.Other},

		{"Mimir 2.17", 400, `send data to ingesters: failed pushing to ingester ingester-1: user=anonymous: the sample has been rejected because another sample with a more recent timestamp has already been ingested and out-of-order samples are not allowed (err-mimir-sample-out-of-order). The affected sample has timestamp 2026-04-14T13:31:08.872Z and is from series up{job="a"} (sampled 1/10)`, client.OutOfOrder},
		{"Mimir 2.17", 400, `failed pushing to ingester ingester-1: user=a: the sample has been rejected because its timestamp is too old (err-mimir-sample-timestamp-too-old). The affected sample has timestamp 2026-04-14T13:31:08.872Z and is from series up`, client.TooOld},
		{"Mimir 2.17, out-of-order samples allowed", 400, `failed pushing to ingester ingester-1: user=a: the sample has been rejected because another sample with a more recent timestamp has already been ingested and this sample is beyond the out-of-order time window of 5m (err-mimir-sample-timestamp-too-old). The affected sample has timestamp 2026-04-14T13:31:08.872Z and is from series up`, client.TooOld},
		{"Mimir 2.17", 400, `failed pushing to ingester ingester-1: user=a: the sample has been rejected because another sample with the same timestamp, but a different value, has already been ingested (err-mimir-sample-duplicate-timestamp). The affected sample has timestamp 2026-04-14T13:31:08.872Z and is from series up`, client.Duplicate},
		{"Mimir 2.17", 400, `received a sample whose timestamp is too far in the past, timestamp: 1 series: '{__name__="up"}' (err-mimir-too-far-in-past). To adjust the related per-tenant limit, configure -distributor.past-grace-period, or contact your service administrator.`, client.TooOld},
		{"Mimir, main of 2026", 400, `received a sample whose timestamp is older than the out-of-order time window, timestamp: 1 series: 'up' (err-mimir-sample-timestamp-too-old). To adjust the related per-tenant limit, configure -ingester.out-of-order-time-window, or contact your service administrator.`, client.TooOld},
		{"Mimir 2.17", 400, `received a sample whose timestamp is too far in the future, timestamp: 1 series: 'up' (err-mimir-too-far-in-future). To adjust the related per-tenant limit, configure -validation.create-grace-period, or contact your service administrator.`, client.Other},
		{"Mimir 2.17", 400, `received a series whose label value length exceeds the limit, label: 'error', value: 'out of bounds' (truncated) series: '{error="out of bounds"}' (err-mimir-label-value-too-long). To adjust the related per-tenant limit, configure -validation.max-length-label-value, or contact your service administrator.`, client.Other},
		{"Mimir 2.17", 400, `the incoming push request has been rejected because its message size of 209715200 bytes (uncompressed) is larger than the allowed limit of 104857600 bytes (err-mimir-distributor-max-write-message-size). To adjust the related limit, configure -distributor.max-recv-msg-size, or contact your service administrator.`, ""},
		{"Grafana Cloud, as documented", 400, "aggregator-sample-too-old", client.TooOld},

		{"Cortex, seen", 400, `maxFailure (quorum) on a given error family, addr=127.0.0.1:19095 state=ACTIVE zone=, rpc error: code = Code(400) desc = user=t1: err: out of order sample. timestamp=2026-12-17T23:55:48.964Z, series={__name__="v"}`, client.OutOfOrder},
		{"Cortex, seen", 400, `maxFailure (quorum) on a given error family, addr=127.0.0.1:19095 state=ACTIVE zone=, rpc error: code = Code(400) desc = user=t1: err: duplicate sample for timestamp 1797551753964; overrides not allowed: existing 1, new value 2. series={__name__="v"}`, client.Duplicate},
		{"Cortex, seen", 400, `timestamp too old: 1797544553964 metric: "v"`, client.TooOld},
		{"Cortex, seen", 400, `timestamp too new: 1797555353964 metric: "v"`, client.Other},
		{"Cortex, seen", 400, `label value too long for metric (actual: 3000, limit: 2048) metric: "w{a=\"x" label name: "a" label value: "x"`, client.Other},
		{"Cortex, seen", 400, `sample invalid metric name: "1-a"`, client.Other},
		{"Cortex", 400, `not enough remaining instances to try, addr=127.0.0.1:19095 state=ACTIVE zone=, rpc error: code = Code(400) desc = user=t1: err: too old sample. timestamp=2026-04-14T13:31:08.872Z, series={__name__="up"}`, client.TooOld},
		{"Cortex", 400, `user=a: err: out of bounds. timestamp=2026-04-14T13:31:08.872Z, tsdbHeadMaxTimestamp=2026-04-14T15:31:08.872Z, series={__name__="up"}`, client.TooOld},
		{"Cortex", 400, `series has too many labels (actual: 31, limit: 30) series: '{__name__="up"}'`, client.Other},
		{"Cortex", 400, `received message larger than max (209715200 vs 104857600)`, ""},
		{"Amazon Managed Service for Prometheus, as reported", 400, `user=123_ws-1: err: duplicate sample for timestamp. timestamp=2022-05-18T19:54:33.251Z, series={__name__="up"}`, client.Duplicate},

		{"VictoriaMetrics 1.150", 400, "cannot read prometheus remote_write data from client in 0 seconds: too big unpacked request; mustn't exceed `-maxInsertRequestSize=33554432` bytes; got 33554433 bytes", ""},
		{"VictoriaMetrics 1.150, seen", 400, "cannot read prometheus remote_write data from client in 0 seconds: cannot decompress snappy-encoded request with length 34: snappy: corrupt input", client.Other},

		{"Thanos 0.43, seen", 409, "forwarding request to endpoint addr: 127.0.0.1:19321, capnp_addr: 127.0.0.1:19391, az: : writing locally: add 1 samples: out of order sample", client.OutOfOrder},
		{"Thanos 0.43, seen", 409, "forwarding request to endpoint addr: 127.0.0.1:19321, capnp_addr: 127.0.0.1:19391, az: : writing locally: add 1 samples: duplicate sample for timestamp", client.Duplicate},
		{"Thanos 0.43, by another node, seen", 409, "forwarding request to endpoint addr: 127.0.0.1:19331, capnp_addr: 127.0.0.1:19391, az: : rpc error: code = AlreadyExists desc = forwarding request to endpoint addr: 127.0.0.1:19331, capnp_addr: 127.0.0.1:19391, az: : writing locally: add 1 samples: out of bounds", client.TooOld},
		{"Thanos 0.43, seen", 409, "forwarding request to endpoint addr: 127.0.0.1:19321, capnp_addr: 127.0.0.1:19391, az: : writing locally: add 1 series: out of order labels", client.Other},
		{"Thanos 0.43, seen", 409, "forwarding request to endpoint addr: 127.0.0.1:19321, capnp_addr: 127.0.0.1:19391, az: : writing locally: 2 errors: add 1 samples: out of order sample; add 1 series: label set contains duplicate label names", client.Other},
		{"Thanos, years ago", 409, "store locally for endpoint 127.0.0.1:10901: conflict", client.OutOfOrder},
		{"Thanos", 409, "", client.Other},
		{"Thanos", 409, "Conflict", client.Other},
		{"anybody", 422, "", client.Other},
	} {
		a := answerTo(t, client.Request{Protocol: wire.V1, Samples: 10}, tt.status, nil, tt.body)
		want := map[bool]client.Outcome{true: client.TooLarge, false: client.Refused}[tt.want == ""]
		if a.Outcome != want || a.Reason != tt.want {
			t.Errorf("%s says %q: %s, %q; want %s, %q", tt.product, tt.body, a.Outcome, a.Reason, want, tt.want)
		}
		storesGoodSamples := tt.want != "" && slices.ContainsFunc([]string{"Mimir", "Cortex", "Amazon", "Thanos"}, func(name string) bool {
			return strings.HasPrefix(tt.product, name)
		})
		if a.Partial != storesGoodSamples {
			t.Errorf("%s says %q: partial is %v", tt.product, tt.body, a.Partial)
		}
	}
}

// Thanos 0.43 with three replicas, of which one is down, names that one among the faults.
func TestAbsentReplicaOfThanosIsNoRefusal(t *testing.T) {
	const (
		forwarding = "forwarding request to endpoint addr: 127.0.0.1:10901, capnp_addr: 127.0.0.1:19391, az: : "
		tooOld     = forwarding + "writing locally: add 2 samples: out of bounds"
	)
	for _, absent := range []string{
		"backing off forward request for endpoint {{127.0.0.1:10901 127.0.0.1:19391 } 0}: target not available",
		forwarding + `rpc error: code = Unavailable desc = connection error: desc = "transport: Error while dialing: ` +
			`dial tcp 127.0.0.1:10901: connect: connection refused"`,
	} {
		a := answerTo(t, client.Request{Protocol: wire.V1, Samples: 10}, 409, nil, "3 errors: "+absent+"; "+tooOld+"; "+tooOld)
		if a.Outcome != client.Refused || a.Reason != client.TooOld || !a.Partial || a.Confirmed {
			t.Errorf("%s: %+v, want too old, without a count", absent, a)
		}
	}
}

// A text about exemplars or metadata may hide other faults. Only a count shows that the samples are stored.
func TestClassifyExemplars(t *testing.T) {
	cortex := `user=a: err: out of order exemplar. timestamp=2026-04-14T13:31:08.872Z, series={__name__="up"}, exemplar={id="1"}`
	thanos := "forwarding request to endpoint addr: 127.0.0.1:19321, capnp_addr: 127.0.0.1:19391, az: : writing locally: "
	prometheus := `out of order exemplar for series {__name__="up"}` + "\n"
	none := http.Header{samplesWritten: {"0"}}
	for _, tt := range []struct {
		status int
		header http.Header
		body   string
		want   client.Outcome
		reason client.Reason
	}{
		{400, nil, "received an exemplar whose timestamp is too far in the future (err-mimir-exemplar-too-far-in-future)", client.Refused, client.Other},
		{400, nil, "received an exemplar whose timestamp is too far in the past", client.Refused, client.Other},
		{400, nil, "received a metric metadata with no metric name (err-mimir-metadata-missing-metric-name)", client.Refused, client.Other},
		{400, nil, "user=a: per-user metric metadata limit of 5 exceeded", client.Refused, client.Other},
		{400, nil, "received some series whose label value lengths exceed the limit; label values were truncated", client.Refused, client.Other},
		{400, nil, cortex, client.Refused, client.Other},
		{409, nil, thanos + "add 2 exemplars: out of order exemplar", client.Delivered, ""},
		{409, nil, thanos + "2 errors: add 1 samples: out of order sample; add 2 exemplars: out of order exemplar",
			client.Refused, client.OutOfOrder},
		{400, none, prometheus + `out of bounds for series {__name__="up"}`, client.Refused, client.Other},
		{400, none, prometheus, client.Refused, client.Other},
	} {
		a := answerTo(t, client.Request{Protocol: wire.V2, Samples: 10}, tt.status, tt.header, tt.body)
		if a.Outcome != tt.want || a.Reason != tt.reason {
			t.Errorf("%d, %v, %q: %s, %q", tt.status, tt.header, tt.body, a.Outcome, a.Reason)
		}
	}
}

// When they refuse some samples, Mimir says that it has written all, and Cortex none. Both have stored the good ones.
func TestWrongWrittenCountsAreIgnored(t *testing.T) {
	for written, body := range map[string]string{
		"7":  "series has too many labels", // this count is right, but a search makes dead letters
		"10": "received a series with an invalid label: 'a.b' (err-mimir-label-invalid)",
		"0":  "maxFailure (quorum) on a given error family: per-user series limit of 1000 exceeded",
	} {
		a := answerTo(t, client.Request{Protocol: wire.V2, Samples: 10}, 400, http.Header{samplesWritten: {written}}, body)
		if a.Outcome != client.Refused || !a.Partial || a.Confirmed {
			t.Errorf("%s: %+v", body, a)
		}
	}
	a := answerTo(t, client.Request{Protocol: wire.V2, Samples: 10}, 400, http.Header{samplesWritten: {"3"}}, "timestamp too old")
	expect.Equal(t, "a believable count", a.Written, 3)
}

// The error text for operators is the line of the answer that decided its meaning.
func TestClassifyText(t *testing.T) {
	for body, want := range map[string]string{
		"out of bounds for series a\nlabel value too long\nout of bounds for series b\n": "label value too long",
		"\n  out of bounds \t for a\nout of bounds for b\n":                              "out of bounds for a",
		"caf\xe9": "caf?",

		strings.Repeat("a", 2<<10) + " is too long": strings.Repeat("a", client.WordBytesMax) + "… is too long",
		strings.Repeat("a ", 2<<10):                 strings.Repeat("a ", client.TextBytesMax/2),
	} {
		if a := answerTo(t, client.Request{Protocol: wire.V1}, 400, nil, body); a.Text != want {
			t.Errorf("%.80q: %.80q, want %.80q", body, a.Text, want)
		}
	}
}
