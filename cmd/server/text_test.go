package server

import (
	"testing"
	"time"
)

func TestNumbersAndDurationsAsText(t *testing.T) {
	for got, want := range map[string]string{
		DurationText(0): "0ms", DurationText(350 * time.Millisecond): "350ms", DurationText(90 * time.Second): "90s", DurationText(10 * time.Minute): "10m",
		DurationText(3 * time.Hour): "3h", DurationText(48 * 24 * time.Hour): "48d", SecondsText(1e12): "more than 100 years",
		SizeText(0): "0B", SizeText(uint64(900)): "900B", SizeText(1023): "1KiB", SizeText(3 << 20): "3MiB", SizeText(3 << 19): "1.5MiB", SizeText(20 << 30): "20GiB",
		NumberText(7): "7", NumberText(184000): "184,000", NumberText(1234567): "1,234,567",
		CountText(0, "thing"): "0 things", CountText(1, "thing"): "1 thing", CountText(2000, "thing"): "2,000 things",
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
