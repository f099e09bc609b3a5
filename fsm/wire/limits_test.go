package wire

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
)

func TestLimits(t *testing.T) {
	sources := make([][]string, IdentitiesMax+1)
	for i := range sources {
		sources[i] = []string{"__name__", "up", "__replica__", fmt.Sprint(i)}
	}
	for _, c := range []struct {
		what string
		raw  []byte
		p    Protocol
	}{
		{"series", bytes.Repeat([]byte{0x0a, 0}, SeriesMax+1), V1},
		{"series", bytes.Repeat([]byte{0x2a, 0}, SeriesMax+1), V2},
		{"symbols", bytes.Repeat([]byte{0x22, 0}, SymbolsMax+1), V2},
		{"metadata entries and unknown fields", bytes.Repeat([]byte{0x1a, 0}, ExtraMax+1), V1},
		{"metadata entries and unknown fields", bytes.Repeat([]byte{0x50, 0}, ExtraMax+1), V2},
		{"different groups and sources in labels", request(V1, sources...), V1},
		{"different groups and sources in labels", request(V2, sources...), V2},
	} {
		var r Request
		var limit *LimitError
		if err := r.Scan(c.raw, c.p, pairs); !errors.As(err, &limit) || limit.What != c.what {
			t.Errorf("%s, %s: %v", c.p, c.what, err)
		}
	}
}

// Only the first DetailsMax rejected series get an error text of their own.
func TestDetailsAreBounded(t *testing.T) {
	r := scanned(t, bytes.Repeat([]byte{0x0a, 0}, 1000), V1, pairs)
	var details []string
	for _, s := range r.Series {
		if s.Reason != ReasonMissingName || s.Detail == "" {
			t.Fatalf("%+v", s)
		}
		details = append(details, s.Detail)
	}
	if n := len(slices.Compact(details)); n != DetailsMax+1 {
		t.Fatalf("%d different details", n)
	}
}
