package harness

import (
	"bytes"
	"fmt"
	"net/http"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/history"
)

func TestDialectsStoreCustomBuckets(t *testing.T) {
	point := Point{Labels: []Label{{Name: "__name__", Value: "x"}}, Time: 1, Histogram: numberedHistogram(1)}
	sample := func(series string, value float64) history.Sample {
		return history.Sample{Series: series, Time: 1, Value: value}
	}
	right := []history.Sample{
		sample(`__name__="x_bucket",le="0.25"`, 2), sample(`__name__="x_bucket",le="10.0"`, 3),
		sample(`__name__="x_bucket",le="+Inf"`, 7), sample(`__name__="x_count"`, 7), sample(`__name__="x_sum"`, 1),
	}
	misread := []history.Sample{sample(`__name__="x_bucket",vmrange="misread"`, 7)}
	for _, tt := range []struct {
		dialect          Dialect
		protocol, status int
		want             []history.Sample
	}{
		{BothProtocols, 1, 204, right},
		{BothProtocols, 2, 204, right},
		{OnlyV1, 1, 204, right},
		{OnlyV1, 2, 415, nil},
		{Victoria, 1, 204, misread},
		{Victoria, 2, 204, nil},
		{HiddenVictoria, 1, 204, misread},
	} {
		lts := NewStorage(t, "lts", &history.Log{})
		lts.Speak(tt.dialect)
		body, content := EncodeV1([]Point{point}), ContentV1
		if tt.protocol == 2 {
			body, content = encodeV2([]Point{point}), ContentV2
		}
		request := expect.Value(http.NewRequest(http.MethodPost, lts.URL(), bytes.NewReader(body)))
		request.Header = http.Header{"Content-Type": {content}, "Content-Encoding": {"snappy"}, version: {versions[tt.protocol]}}
		response := expect.Value(webClient.Do(request))
		response.Body.Close()
		name := tt.dialect.String() + ", " + versions[tt.protocol]
		expect.Equal(t, name+": status", response.StatusCode, tt.status)
		expect.Equal(t, name+": samples", fmt.Sprint(lts.Log.History().Received), fmt.Sprint(tt.want))
		expect.Equal(t, name+": header", response.Header.Get("X-Server-Hostname") != "", tt.dialect == Victoria)
	}
}
