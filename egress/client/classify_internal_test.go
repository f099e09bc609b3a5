package client

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/highlander-io/highlander/internal/wire"
)

// FuzzAnswer classifies arbitrary answers. Pauses and texts are limited, and only a 2xx counts as delivered.
func FuzzAnswer(f *testing.F) {
	f.Add(204, "", "10", "0", "", "", uint64(10))
	f.Add(204, "", "4294967295", "4294967295", "x", "", uint64(1))
	f.Add(400, "", " 3 ", "-1", "99999999999999999999", "out of order\n\nsample", uint64(3))
	f.Add(429, "7", "", "", "", "", uint64(0))
	f.Add(503, "Fri, 02 Jan 2026 15:04:15 GMT", "", "", "", "<html>\xff", uint64(1))
	f.Add(503, "Thu, 01 Jan 1970 00:00:00 GMT", "", "", "", "", uint64(1))
	f.Add(302, "18446744073709551615", "", "", "", strings.Repeat("x", 3*answerBytesMax), uint64(1))
	spaces := strings.Repeat(" ", 2*(answerBytesMax+drainBytesMax))
	now := time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC)
	f.Fuzz(func(t *testing.T, status int, after, samples, histograms, exemplars, body string, sent uint64) {
		begin, rest := strings.NewReader(body), strings.NewReader(spaces)
		text, _ := readAnswer(io.MultiReader(begin, rest))
		if read := len(body) + len(spaces) - begin.Len() - rest.Len(); read > answerBytesMax+drainBytesMax {
			t.Fatalf("%d bytes were read of the answer", read)
		}
		h := http.Header{
			"Retry-After": {after}, headerSamplesWritten: {samples}, headerHistogramsWritten: {histograms}, headerExemplarsWritten: {exemplars},
		}
		for _, p := range []wire.Protocol{wire.V1, wire.V2} {
			a := classify(Request{Protocol: p, Samples: sent}, status, h, text, now)
			if a.RetryAfter < 0 || a.RetryAfter > retryAfterMax {
				t.Fatalf("a pause of %v", a.RetryAfter)
			}
			if len(a.Text) > textBytesMax || !utf8.ValidString(a.Text) || strings.ContainsAny(a.Text, "\n\r\t") {
				t.Fatalf("%q is kept of the answer", a.Text)
			}
			success := status/100 == 2 && (p == wire.V1 || a.Confirmed || sent == 0)
			if a.Outcome == Delivered && !success && (a.Written < sent || sent == 0) || success && a.Outcome != Delivered {
				t.Fatalf("HTTP %d, %d of %d written, is %s", status, a.Written, sent, a.Outcome)
			}
			if (a.Reason != "") != (a.Outcome == Refused) {
				t.Fatalf("%s for reason %q", a.Outcome, a.Reason)
			}
			if a.Written > 0 && !a.Confirmed {
				t.Fatalf("%d written, and nothing confirmed", a.Written)
			}
			_ = a.String()
		}
	})
}

func TestRetryAfter(t *testing.T) {
	now := time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC)
	for v, want := range map[string]time.Duration{
		"": 0, "0": 0, "5": 5 * time.Second, " 5 ": 5 * time.Second, "-5": 0, "soon": 0, "1.5": 0,
		"99999999999999999999": 0, "4000000000": retryAfterMax,
		"Fri, 02 Jan 2026 15:05:05 GMT": time.Minute, "Fri, 02 Jan 2026 15:00:00 GMT": 0,
		"Fri, 02 Jan 2099 15:00:00 GMT": retryAfterMax, "Fri, 02 Jan 2026 15:04:15 GMT": 10 * time.Second,
	} {
		a := classify(Request{Protocol: wire.V1, Samples: 10}, 503, http.Header{"Retry-After": {v}}, "words", now)
		if a != (Answer{Outcome: Retry, Status: 503, Text: "words", RetryAfter: want}) {
			t.Errorf("%q: %+v, want a pause of %v", v, a, want)
		}
	}
}
