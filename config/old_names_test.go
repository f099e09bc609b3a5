package config_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
)

func TestOldKeysWorkWithOneWarningEach(t *testing.T) {
	c, warnings, err := config.Parse([]byte("handover:\n  window_bytes: 3MiB\n  margin: 2m\n" +
		"standby: {clock_skew_guard: 1s}\nsources: {min_coverage: 0.5}\n"))
	expect.NoError(t, err, c.Validate())
	expect.Equal(t, "standby", c.Standby, config.Standby{
		BufferBytes: 3 * config.MiB, Margin: config.Duration(2 * time.Minute), ClockSkewGuard: config.Duration(time.Second),
	})
	expect.Equal(t, "warnings", fmt.Sprint(warnings), "[line 2: handover.window_bytes is deprecated, use standby.buffer_bytes "+
		"line 3: handover.margin is deprecated, use standby.margin "+
		"line 5: sources.min_coverage is deprecated and has no effect; highlander_source_coverage_ratio shows the coverage]")
}

func TestFaultsInOldKeys(t *testing.T) {
	for text, want := range map[string]string{
		"handover: {margin: 1m}\nstandby: {margin: 2m}": "line 2: standby.margin: the same setting is already set",
		"standby: {margin: 2m}\nhandover: {margin: 1m}": "line 2: handover.margin: the same setting is already set",
		"handover: {margin: soon}":                      "line 1: handover.margin: expected a duration",
		"\nhandover: {margin: 1h}":                      "line 2: standby.margin: expected more than",
		"handover: {margim: 1m}":                        `unknown key "handover.margim"`,
	} {
		c, _, err := config.Parse([]byte(text))
		if err == nil {
			err = c.Validate()
		}
		expect.Error(t, err, nil, want)
	}
}
