package main

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
)

func TestTimesAreAgesOrDates(t *testing.T) {
	for value, want := range map[string]string{
		"90m":                         "2026-01-02 13:34:05",
		"1d":                          "2026-01-01 15:04:05",
		"now":                         "2026-01-02 15:04:05",
		"2026-01-01":                  "2026-01-01 00:00:00",
		"2026-01-01 08:30":            "2026-01-01 08:30:00",
		"2026-01-01T08:30:00+02:00":   "2026-01-01 06:30:00",
		"1767225600":                  "2026-01-01 00:00:00",
		"1.5h":                        "2026-01-02 13:34:05",
		"1h 30min":                    "2026-01-02 13:34:05",
		"90m ago":                     "2026-01-02 13:34:05",
		"2026-01-01 08:30:00.250 UTC": "2026-01-01 08:30:00",
		"Jan 01 08:30:00":             "2026-01-01 08:30:00",
		"Dec 3":                       "2025-12-03 00:00:00",
		"Monday 08:30 UTC":            "2025-12-29 08:30:00",
		"08:30:10":                    "2026-01-02 08:30:10",
		"23:00 UTC":                   "2026-01-01 23:00:00",
		"Jan 32":                      "",
		"24":                          "",
		"-1h":                         "",
		"":                            "",
	} {
		got := ""
		if at, isValid := parseTime(value, testNow); isValid {
			got = at.UTC().Format(time.DateTime)
		}
		expect.Equal(t, value, got, want)
	}
}
