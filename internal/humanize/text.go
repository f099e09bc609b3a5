// Package humanize formats numbers, durations and names for people. Problems, the status page and the command line use it
// for all figures.
package humanize

import (
	"fmt"
	"math"
	"strings"
	"time"

	"golang.org/x/text/language"
	"golang.org/x/text/message"
)

// Integer is a type of the numbers that this package writes.
type Integer interface {
	~int | ~int64 | ~uint32 | ~uint64
}

// Duration writes a duration in the largest unit that is precise enough: 350ms, 12s, 5m, 3h, 2d.
func Duration(d time.Duration) string {
	switch {
	case d < time.Second:
		return fmt.Sprintf("%dms", d.Milliseconds())
	case d < 2*time.Minute:
		return fmt.Sprintf("%.0fs", d.Seconds())
	case d < 2*time.Hour:
		return fmt.Sprintf("%.0fm", d.Minutes())
	case d < 48*time.Hour:
		return fmt.Sprintf("%.0fh", d.Hours())
	}
	return fmt.Sprintf("%.0fd", d.Hours()/24)
}

// Seconds writes a number of seconds in the largest unit that is precise enough: 12s, 5m, 3h. The number may be too
// large for a time.Duration.
func Seconds(seconds float64) string {
	if seconds > (365 * 24 * time.Hour).Seconds() {
		return "more than a year"
	}
	return Duration(time.Duration(seconds * float64(time.Second)))
}

// About writes an estimated time in words: about 9 days.
func About(seconds float64) string {
	const minute, hour, day = 60, 60 * 60, 24 * 60 * 60
	about := func(unit float64, name string) string { return "about " + Count(int(math.Round(seconds/unit)), name) }
	switch {
	case seconds < minute:
		return "less than a minute"
	case seconds < 2*hour:
		return about(minute, "minute")
	case seconds < 2*day:
		return about(hour, "hour")
	case seconds <= 365*day:
		return about(day, "day")
	}
	return "more than a year"
}

// Rate writes a number per second, with decimals only if it is small: 0.02, 2.5, 1,250.
func Rate(perSecond float64) string {
	if perSecond >= 9.95 {
		return Number(int64(math.Round(perSecond)))
	}
	return fmt.Sprintf("%.2g", math.Round(perSecond*1000)/1000)
}

// Size writes a size in binary units: 3MiB, 1.5GiB.
func Size[T Integer](bytes T) string {
	value, unit := float64(bytes), 0
	units := []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB"}
	for value >= 1000 && unit < len(units)-1 {
		value /= 1024
		unit++
	}
	if unit > 0 && value < 10 {
		return strings.TrimSuffix(fmt.Sprintf("%.1f", value), ".0") + units[unit]
	}
	return fmt.Sprintf("%.0f%s", value, units[unit])
}

// Number writes a number with commas between the thousands: 184,000.
func Number[T Integer](n T) string { return message.NewPrinter(language.English).Sprintf("%d", n) }

// Count writes a number of things: 1 sample, 184,000 samples.
func Count[T Integer](n T, thing string) string {
	return Number(n) + " " + thing + VerbForm(int(n), "", "s")
}

// CountIs writes a number of things with the verb that fits: 1 sample is, 2 samples are.
func CountIs[T Integer](n T, thing string) string {
	return Count(n, thing) + " " + VerbForm(int(n), "is", "are")
}

// List writes a list of names: n1, n2 and n3.
func List(names []string) string {
	if len(names) < 2 {
		return strings.Join(names, "")
	}
	last := len(names) - 1
	return strings.Join(names[:last], ", ") + " and " + names[last]
}

// VerbForm returns the singular or the plural form for n.
func VerbForm(n int, one, many string) string {
	if n == 1 {
		return one
	}
	return many
}

// NodesLeft says how many nodes are left: 2 of 3 nodes are left.
func NodesLeft(n, of int) string {
	return fmt.Sprintf("%d of %d nodes %s left", n, of, VerbForm(n, "is", "are"))
}

// Capitalize makes the first letter upper case.
func Capitalize(text string) string { return strings.ToUpper(text[:1]) + text[1:] }

// StreamDedup describes a destination that runs with a flag such as -streamAggr.dedupInterval=30s, and the remedy.
func StreamDedup(destination, flag string) (problem, action string) {
	return destination + " runs with " + flag + ", so it confirms a backlog but discards most of its samples",
		"Remove that flag from VictoriaMetrics or vmagent. To deduplicate there, use -dedup.minScrapeInterval in VictoriaMetrics."
}
