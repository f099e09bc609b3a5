package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/cmd/server"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
)

func TestOldFlagsAndVariablesWork(t *testing.T) {
	p := newTestProgram()
	p.env = map[string]string{
		"HIGHLANDER_HANDOVER_WINDOW_BYTES": "3MiB", "HIGHLANDER_SOURCES_MIN_COVERAGE": "0.5",
		"HIGHLANDER_HANDOVER_CLOCK_SKEW_GUARD": "9s", "HIGHLANDER_STANDBY_CLOCK_SKEW_GUARD": "1s", // today's name wins
	}
	var got config.Config
	p.open = func(_ context.Context, o server.Options) (node, error) {
		got = o.Config
		return nil, context.Canceled
	}
	web := write(t, filepath.Join(t.TempDir(), "web.yml"), "")
	status := p.run([]string{
		"run", "--handover.margin", "2m", "--sources.min-coverage", "0.5", "--web.config-file=" + web, "--log.format=json",
	})
	expect.Equal(t, "status ("+p.errOut.String()+")", status, exitDone)
	expect.Equal(t, "web.config_file", got.Web.ConfigFile, web)
	expect.Equal(t, "standby", got.Standby, config.Standby{
		BufferBytes: 3 * config.MiB, Margin: config.Duration(2 * time.Minute), ClockSkewGuard: config.Duration(time.Second),
	})
	for _, warning := range []string{
		"--handover.margin is deprecated, use --standby.margin",
		"--web.config-file is deprecated, use --web.config.file",
		"--sources.min-coverage is deprecated and has no effect",
		"HIGHLANDER_HANDOVER_WINDOW_BYTES is deprecated, use HIGHLANDER_STANDBY_BUFFER_BYTES",
		"HIGHLANDER_SOURCES_MIN_COVERAGE is deprecated and has no effect",
	} {
		expect.Equal(t, "lines of the log with "+warning, strings.Count(p.errOut.String(), `"warning":"`+warning), 1)
	}
}

// Every environment variable that a release has read is still read. test/upgrade checks all other names.
func TestVariablesOfAllReleasesAreRead(t *testing.T) {
	read := map[string]bool{}
	for _, line := range []string{"run", "status", "destination skip lts", "cluster recover"} {
		p := newTestProgram()
		p.getenv = func(name string) string { read[name] = true; return "" }
		p.open = func(context.Context, server.Options) (node, error) { return nil, context.Canceled }
		p.run(strings.Fields(line))
	}
	checked := 0
	for _, file := range expect.Value(filepath.Glob("../../test/upgrade/testdata/*.names")) {
		for line := range strings.Lines(string(expect.Value(os.ReadFile(file)))) {
			if name, ok := strings.CutPrefix(strings.TrimSpace(line), "variable "); ok {
				expect.Equal(t, name+" is read", read[name], true)
				checked++
			}
		}
	}
	expect.Equal(t, "variables were checked", checked > 50, true)
}
