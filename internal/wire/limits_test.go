package wire_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

func TestLimits(t *testing.T) {
	expect.Slow(t)
	sources := make([][]string, wire.IdentitiesMax+1)
	for i := range sources {
		sources[i] = []string{"__name__", "up", "__replica__", fmt.Sprint(i)}
	}
	for _, c := range []struct {
		what string
		raw  []byte
		p    wire.Protocol
	}{
		{"series", bytes.Repeat([]byte{0x0a, 0}, wire.SeriesMax+1), wire.V1},
		{"series", bytes.Repeat([]byte{0x2a, 0}, wire.SeriesMax+1), wire.V2},
		{"symbols", bytes.Repeat([]byte{0x22, 0}, wire.SymbolsMax+1), wire.V2},
		{"metadata entries and unknown fields", bytes.Repeat([]byte{0x1a, 0}, wire.ExtraMax+1), wire.V1},
		{"metadata entries and unknown fields", bytes.Repeat([]byte{0x50, 0}, wire.ExtraMax+1), wire.V2},
		{"different groups and sources in labels", request(wire.V1, sources...), wire.V1},
		{"different groups and sources in labels", request(wire.V2, sources...), wire.V2},
	} {
		var r wire.Request
		var limit *wire.LimitError
		if err := r.Scan(c.raw, c.p, pairs); !errors.As(err, &limit) || limit.What != c.what {
			t.Errorf("%s, %s: %v", c.p, c.what, err)
		}
	}
}

// Only the first DetailsMax rejected series get an error text of their own.
func TestDetailsAreBounded(t *testing.T) {
	r := scanned(t, bytes.Repeat([]byte{0x0a, 0}, 1000), wire.V1, pairs)
	var details []string
	for _, s := range r.Series {
		if s.Reason != wire.ReasonMissingName || s.Detail == "" {
			t.Fatalf("%+v", s)
		}
		details = append(details, s.Detail)
	}
	if n := len(slices.Compact(details)); n != wire.DetailsMax+1 {
		t.Fatalf("%d different details", n)
	}
}
