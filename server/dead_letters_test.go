package server_test

import (
	"github.com/highlander-io/highlander/api"

	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
)

// newRefusingStorage returns the URL of a storage that refuses series with "crowded" or "long" in their names.
func newRefusingStorage(t *testing.T) string {
	return newStorage(t, "crowded", "Too many series", "long", "label value too long").URL
}

// writeSeries writes a sample of now for each name.
func (n *node) writeSeries(names ...string) {
	n.t.Helper()
	request := new(prompb.WriteRequest)
	for _, name := range names {
		request.Timeseries = append(request.Timeseries, prompb.TimeSeries{
			Labels: []prompb.Label{{Name: "__name__", Value: name}}, Samples: []prompb.Sample{{Timestamp: time.Now().UnixMilli(), Value: 1}},
		})
	}
	if status := n.writeRequest("?highlander_source=a", request); status != http.StatusNoContent {
		n.t.Fatalf("status %d", status)
	}
}

// An operator can retry or purge all dead letters of a destination, or those with a certain answer. The reply says how many there were.
func TestDeadLettersAreSelectedByAnswer(t *testing.T) {
	n := start(t, withDestination(newRefusingStorage(t)))
	letters := func(want int) {
		t.Helper()
		n.eventually("as many dead letters as refused", func() bool {
			var list []api.DeadLetter
			_, text := n.admin(http.MethodGet, "/v1/dead-letters", nil)
			expect.NoError(t, json.Unmarshal([]byte(text), &list))
			for _, l := range list {
				if l.Retrying {
					return false
				}
			}
			return len(list) == want && n.destination("lts").Samples.DeadLetter == uint64(want)
		})
	}
	n.writeSeries("crowded", "fine")
	letters(1)
	n.writeSeries("fine", "long")
	letters(2)
	for _, tt := range []struct {
		arguments string
		code      int
		want      api.Effect
		left      int
	}{
		{`{"op":"purge","reason":"nothing like it"}`, http.StatusNotFound, api.Effect{}, 2},
		{`{"op":"purge","destination":"other"}`, http.StatusNotFound, api.Effect{}, 2},
		{`{"op":"retry","destination":"lts"}`, http.StatusOK, api.Effect{Samples: 2, Letters: 2}, 2},
		{`{"op":"purge","reason":"too MANY"}`, http.StatusOK, api.Effect{Samples: 1, Letters: 1}, 1},
		{`{"op":"purge"}`, http.StatusOK, api.Effect{Samples: 1, Letters: 1}, 0},
	} {
		code, text := n.admin(http.MethodPost, "/v1/dead-letter", json.RawMessage(tt.arguments))
		var got api.Effect
		if err := json.NewDecoder(strings.NewReader(text)).Decode(&got); err != nil || code != tt.code || got != tt.want {
			t.Errorf("%s: %d %s, want %d %+v", tt.arguments, code, text, tt.code, tt.want)
		}
		letters(tt.left)
	}
}
