package server_test

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/cmd/server"
)

func TestNumbersAndDurationsAsText(t *testing.T) {
	for got, want := range map[string]string{
		server.DurationText(0): "0ms", server.DurationText(350 * time.Millisecond): "350ms", server.DurationText(90 * time.Second): "90s",
		server.DurationText(10 * time.Minute): "10m", server.DurationText(3 * time.Hour): "3h",
		server.DurationText(48 * 24 * time.Hour): "48d", server.SecondsText(1e12): "more than 100 years",
		server.SizeText(0): "0B", server.SizeText(uint64(900)): "900B", server.SizeText(1023): "1KiB",
		server.SizeText(3 << 20): "3MiB", server.SizeText(3 << 19): "1.5MiB", server.SizeText(20 << 30): "20GiB",
		server.NumberText(7): "7", server.NumberText(184000): "184,000", server.NumberText(1234567): "1,234,567",
		server.CountText(0, "thing"): "0 things", server.CountText(1, "thing"): "1 thing", server.CountText(2000, "thing"): "2,000 things",
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
