package humanize_test

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/test/expect"
)

func TestNumbersAndDurationsAsText(t *testing.T) {
	for got, want := range map[string]string{
		humanize.Duration(0): "0ms", humanize.Duration(350 * time.Millisecond): "350ms", humanize.Duration(90 * time.Second): "90s",
		humanize.Duration(10 * time.Minute): "10m", humanize.Duration(3 * time.Hour): "3h",
		humanize.Duration(48 * 24 * time.Hour): "48d", humanize.Seconds(1e12): "more than a year",
		humanize.Seconds(13069*86400) + ".": "more than a year.", humanize.Seconds(365 * 86400): "365d",
		humanize.Size(0): "0B", humanize.Size(uint64(900)): "900B", humanize.Size(1023): "1KiB",
		humanize.Size(3 << 20): "3MiB", humanize.Size(3 << 19): "1.5MiB", humanize.Size(20 << 30): "20GiB",
		humanize.Number(7): "7", humanize.Number(-123): "-123", humanize.Number(184000): "184,000", humanize.Number(1234567): "1,234,567",
		humanize.Count(0, "thing"): "0 things", humanize.Count(1, "thing"): "1 thing", humanize.Count(2000, "thing"): "2,000 things",
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestNamesAreListedAsText(t *testing.T) {
	expect.Equal(t, "one name", humanize.List([]string{"a"}), "a")
	expect.Equal(t, "three names", humanize.List([]string{"a", "b", "c"}), "a, b and c")
}
