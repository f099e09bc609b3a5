package fetch_test

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
	"github.com/prometheus/prometheus/tsdb/chunkenc"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

var (
	up     = labels.FromStrings("__name__", "up")
	period = compare.Period{From: 1000, To: 5000}
)

func serve(t *testing.T, handler http.HandlerFunc) fetch.Endpoint {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return fetch.Endpoint{URL: server.URL, URLFlag: "--url", ConfigFlag: "--file"}
}

func TestOnlyWholeResponsesOfAStorageCount(t *testing.T) {
	const data = `"data":{"resultType":"matrix","result":[{"metric":{"__name__":"up"},` +
		`"values":[[0.5,"1"],[1.001,"1"],[2,"NaN"],[ 3 , "+Inf" ]],"histograms":[[2.5,{"count":"7","sum":"1"}]]}]}`
	for _, tt := range []struct {
		status     int
		body, want string
	}{
		{200, `{"status":"success",` + data + `,"infos":["a hint"]}`, "[{1001 1} {2500 7} {3000 +Inf}]"},
		{200, `{"status":"success",` + data + `,"warnings":["store is down"]}`, "partial"},
		{200, `{"status":"success","isPartial":true,` + data + `}`, "partial"},
		{200, `{"status":"success",` + data, "cut off"},
		{200, `{"status":"success",` + data[:len(data)-2], "cut off"},
		{200, `{"status":"success",` + data[:70], "cut off"},
		{200, `{"status":"error","error":"broken"}`, "broken"},
		{200, `{"status":"success","data":{"resultType":"matrix","result":[]}}{"status":"error","error":"limit"}`, "raise that limit"},
		{200, `<html>Sign in</html>`, "no query API"},
		{200, ``, "no query API"},
		{401, "no org id", "--tenant"},
		{403, "", "--file"},
		{501, `{"error":"Not implemented: Metric name only support equality(=) filter."}`, "do not support Azure Monitor"},
		{422, `{"error":"the query hit the max number of series limit"}`, "raise that limit"},
		{500, "\x1b[2J", "?[2J"},
	} {
		storage := expect.Value(fetch.NewStorage(t.Context(), serve(t, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(tt.status)
			fmt.Fprint(w, tt.body)
		}), fetch.Tenant{}))
		list, err := storage.Query(t.Context(), fetch.Query{
			Period: period, Series: []labels.Labels{up}, Name: func(set labels.Labels) (labels.Labels, bool) { return set, true },
		})
		if err == nil {
			expect.Equal(t, "the samples of "+tt.body, fmt.Sprint(list[0].Samples), tt.want)
		} else {
			expect.Error(t, err, nil, tt.want)
		}
	}
}

func frame(times ...int64) []byte {
	chunk := chunkenc.NewXORChunk()
	appender := expect.Value(chunk.Appender())
	for _, t := range times {
		appender.Append(0, t, 1)
	}
	message := expect.Value((&prompb.ChunkedReadResponse{ChunkedSeries: []*prompb.ChunkedSeries{{
		Labels: prompb.FromLabels(up, nil), Chunks: []prompb.Chunk{{Type: prompb.Chunk_XOR, Data: chunk.Bytes()}},
	}}}).Marshal())
	head := binary.AppendUvarint(nil, uint64(len(message)))
	return append(binary.BigEndian.AppendUint32(head, crc32.Checksum(message, crc32.MakeTable(crc32.Castagnoli))), message...)
}

func TestOnlyWholeStreamsOfAServerCount(t *testing.T) {
	whole := slices.Concat(frame(500, 1000, 3000), frame(2000, 3000, 5000))
	for _, tt := range []struct {
		name      string
		stream    []byte
		isAborted bool
		want      string
	}{
		{"a series in two frames that overlap", whole, false, "[{1000 1} {2000 1} {3000 1}]"},
		{"half a frame", whole[:len(whole)-3], false, "cut off"},
		{"a changed byte", append(slices.Clone(whole[:len(whole)-1]), 0xaa), false, "checksum"},
		{"a late error as text", append(slices.Clone(whole), "cannot read the block\n"...), false, "cut off"},
		{"a connection that breaks between frames", whole, true, "cut off"},
	} {
		server := expect.Value(fetch.OpenServer(t.Context(), serve(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet {
				fmt.Fprint(w, `{"status":"success","data":{"yaml":"global: {}"}}`)
				return
			}
			_, _ = io.Copy(io.Discard, r.Body)
			w.Header().Set("Content-Type", "application/x-streamed-protobuf; proto=prometheus.ChunkedReadResponse")
			w.Write(tt.stream)
			if tt.isAborted {
				w.(http.Flusher).Flush()
				panic(http.ErrAbortHandler)
			}
		})))
		list, err := server.Read(t.Context(), fetch.Read{
			Period: period, Name: func(set labels.Labels) (compare.Series, bool) { return compare.Series{Labels: set}, true },
		})
		if err == nil {
			expect.Equal(t, tt.name, fmt.Sprint(list[0].Samples), tt.want)
		} else {
			expect.Error(t, err, nil, tt.want)
		}
	}
}

func TestParseSelector(t *testing.T) {
	for selector, want := range map[string]string{
		`up`:                            `[__name__="up"]`,
		` a:b { x != "1", y=~'a"\'', }`: `[__name__="a:b" x!="1" y=~"a\"'"]`,
		"{z!~`\\d,}`}":                  `[z!~"\\d,}"]`,
		`{"http.requests", "a.b"="c"}`:  `[__name__="http.requests" "a.b"="c"]`,
	} {
		expect.Equal(t, selector, fmt.Sprint(expect.Value(config.ParseSelector(selector))), want)
	}
	for _, selector := range []string{``, `{}`, `{job}`, `{job=node}`, `up[5m]`, `rate(up)`, `{a="1" b="2"}`, `{a=~"("}`} {
		if matchers, err := config.ParseSelector(selector); err == nil {
			t.Errorf("%s: got %v, want an error", selector, matchers)
		}
	}
}

const emptyMatrix = `{"status":"success","data":{"resultType":"matrix","result":[]}}`

func TestPassingFailureCostsOneRequest(t *testing.T) {
	for status, body := range map[int]string{
		200: emptyMatrix[:40], 502: "<html>", 429: "slow down", 503: `{"error":"query timed out"}`,
	} {
		var requests atomic.Int64
		storage := expect.Value(fetch.NewStorage(t.Context(), serve(t, func(w http.ResponseWriter, _ *http.Request) {
			if requests.Add(1) == 1 {
				http.Error(w, body, status)
				return
			}
			fmt.Fprint(w, emptyMatrix)
		}), fetch.Tenant{}))
		for _, series := range []int{2, 1000} {
			expect.Value(storage.Query(t.Context(), fetch.Query{Period: period, Series: slices.Repeat([]labels.Labels{up}, series)}))
		}
		expect.Equal(t, "the requests after "+body, requests.Load(), 3)
	}
}

func TestQueryIsSignedAndNamesItsTenant(t *testing.T) {
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	headers := make(chan http.Header, 1)
	e := serve(t, func(w http.ResponseWriter, r *http.Request) {
		headers <- r.Header
		fmt.Fprint(w, emptyMatrix)
	})
	e.ConfigFile = filepath.Join(t.TempDir(), "query.yml")
	expect.NoError(t, os.WriteFile(e.ConfigFile, []byte("sigv4: {region: north, access_key: ID, secret_key: KEY}"), 0o600))
	storage := expect.Value(fetch.NewStorage(t.Context(), e, fetch.Tenant{Name: "7:2", Header: "X-Team"}))
	expect.Value(storage.Query(t.Context(), fetch.Query{Period: period, Series: []labels.Labels{up}}))
	got := <-headers
	for name, want := range map[string]string{
		"Authorization": "/north/aps/", "X-Team": "7:2", "AccountID": "7", "ProjectID": "2", "Accept-Encoding": "gzip",
	} {
		expect.Equal(t, name+" has "+want, strings.Contains(got.Get(name), want), true)
	}
}

func TestLongListsOfValuesStayNarrow(t *testing.T) {
	pod := func(n int) labels.Labels { return labels.FromStrings("pod", fmt.Sprintf("größe.%05d\nx", n)) }
	var list []labels.Labels
	for n := range 3000 {
		list = append(list, pod(n))
	}
	matchers := fetch.MatchersOf(list, true)
	expect.Equal(t, "whether the selector fits", len(fmt.Sprint(matchers)) < 15<<10, true)
	for n := range 4000 {
		expect.Equal(t, fmt.Sprint("whether it matches pod ", n), fetch.Matches(pod(n), matchers), n < len(list))
	}
}

func TestRedirectToAnotherHostGetsOnlyTheTenant(t *testing.T) {
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	// With these variables, the SDK asks only the mock for a token, and never Azure's metadata address.
	t.Setenv("IDENTITY_ENDPOINT", serve(t, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"access_token": "t", "expires_in": 3600}`)
	}).URL)
	t.Setenv("IDENTITY_HEADER", "mock")
	t.Setenv("IDENTITY_SERVER_THUMBPRINT", "")
	const headers = "\nhttp_headers: {X-Scope-OrgID: {values: [team]}, THANOS-TENANT: {values: [team]}, X-Key: {secrets: [hidden]}}"
	for _, login := range []string{
		"sigv4: {region: north, access_key: ID, secret_key: KEY}", "basic_auth: {username: u, password: p}",
		"bearer_token: t", "azuread: {managed_identity: {}}",
	} {
		seen := make(chan string, 3)
		e := serve(t, func(w http.ResponseWriter, r *http.Request) {
			seen <- fmt.Sprint(r.Header.Get("Authorization") != "", r.Header["X-Key"], r.Header["X-Scope-Orgid"], r.Header["Thanos-Tenant"])
			switch r.URL.Path {
			case "/same":
				http.Redirect(w, r, "http://"+strings.Replace(r.Host, "127.0.0.1", "localhost", 1)+"/other", http.StatusFound)
			case "/other":
				fmt.Fprint(w, emptyMatrix)
			default:
				http.Redirect(w, r, "/same", http.StatusFound)
			}
		})
		e.ConfigFile = filepath.Join(t.TempDir(), "query.yml")
		expect.NoError(t, os.WriteFile(e.ConfigFile, []byte(login+headers), 0o600))
		storage := expect.Value(fetch.NewStorage(t.Context(), e, fetch.Tenant{}))
		expect.Value(storage.Query(t.Context(), fetch.Query{Period: period, Series: []labels.Labels{up}}))
		for _, want := range []string{"true [hidden] [team] [team]", "true [hidden] [team] [team]", "false [] [team] [team]"} {
			expect.Equal(t, "credentials, key and tenant with "+login, <-seen, want)
		}
	}
}
