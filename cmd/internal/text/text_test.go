package text_test

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/cmd/internal/text"
	"github.com/highlander-io/highlander/test/expect"
)

func TestNumbersAndDurationsAsText(t *testing.T) {
	for got, want := range map[string]string{
		text.Duration(0): "0ms", text.Duration(350 * time.Millisecond): "350ms", text.Duration(90 * time.Second): "90s",
		text.Duration(10 * time.Minute): "10m", text.Duration(3 * time.Hour): "3h",
		text.Duration(48 * 24 * time.Hour): "48d", text.Seconds(1e12): "more than 100 years",
		text.Size(0): "0B", text.Size(uint64(900)): "900B", text.Size(1023): "1KiB",
		text.Size(3 << 20): "3MiB", text.Size(3 << 19): "1.5MiB", text.Size(20 << 30): "20GiB",
		text.Number(7): "7", text.Number(-123): "-123", text.Number(184000): "184,000", text.Number(1234567): "1,234,567",
		text.Count(0, "thing"): "0 things", text.Count(1, "thing"): "1 thing", text.Count(2000, "thing"): "2,000 things",
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestNamesAreListedAsText(t *testing.T) {
	expect.Equal(t, "one name", text.List([]string{"a"}), "a")
	expect.Equal(t, "three names", text.List([]string{"a", "b", "c"}), "a, b and c")
}
