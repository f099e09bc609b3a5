package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/server"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/leaks"
)

var update = flag.Bool("update", false, "write the golden files anew")

// asProgram makes the test binary behave as the program, for tests of the process itself.
const (
	asProgram = "HIGHLANDER_TEST_AS_PROGRAM"
	hanging   = "hanging" // value of asProgram for a node that does not stop
)

func TestMain(m *testing.M) {
	switch os.Getenv(asProgram) {
	case "":
	case hanging:
		p := newProgram()
		p.open = func(ctx context.Context, _ server.Options) (node, error) {
			fmt.Println("opening")
			<-ctx.Done()
			time.Sleep(time.Hour)
			return nil, nil
		}
		os.Exit(p.run(os.Args[1:]))
	default:
		main()
		return
	}
	leaks.Main(m)
}

// testNow is the time at which all tests run.
var testNow = time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC)

// testProgram is the program with a fake environment. It gets no signals and opens no node.
type testProgram struct {
	*program
	out, errOut bytes.Buffer
	env         map[string]string
}

func newTestProgram() *testProgram {
	t := &testProgram{env: map[string]string{}}
	t.program = &program{
		in:     strings.NewReader(""),
		out:    &t.out,
		errOut: &t.errOut,
		now:    func() time.Time { return testNow },
		getenv: func(name string) string { return t.env[name] },
		environ: func() (list []string) {
			for name, value := range t.env {
				list = append(list, name+"="+value)
			}
			return list
		},
		exit: func(int) { panic("BUG: exit in a test that does not expect it") },
		open: func(context.Context, server.Options) (node, error) {
			return nil, errors.New("no node in this test")
		},
		recover: func(context.Context, config.Config, bool, *slog.Logger) error {
			return errors.New("no recovery in this test")
		},

		watchInterval: time.Millisecond,
	}
	return t
}

// check runs a command line. It requires an exit status, and texts in the output.
func (p *testProgram) check(t *testing.T, line string, status int, texts ...string) {
	t.Helper()
	p.out.Reset()
	p.errOut.Reset()
	got := p.run(strings.Fields(line))
	output := p.out.String() + p.errOut.String()
	if got != status || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(output, text) }) {
		t.Errorf("%s: status %d, want %d and %q in\n%s", line, got, status, texts, output)
	}
}

func golden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *update {
		expect.NoError(t, os.WriteFile(path, []byte(got), 0o644))
	}
	want := expect.Value(os.ReadFile(path))
	if got != string(want) {
		t.Errorf("%s: got\n%s\nwant\n%s", name, got, want)
	}
}

// CLI-1 and CLI-2: a wrong command line gives the exit status for usage errors, and a text that says what is wrong.
func TestUsageErrors(t *testing.T) {
	tests := []struct{ line, want string }{
		{"statsu", `unknown command "statsu"; did you mean status?`},
		{"frobnicate", `unknown command "frobnicate"`},
		{"source lst", `unknown command "lst" of "source"; did you mean list?`},
		{"--output json source lst", `unknown command "lst" of "source"`},
		{"status now", `unexpected argument "now"`},
		{"source list prod", `unexpected argument "prod"`},
		{"source promote", `argument GROUP is missing`},
		{"source promote prod", `argument SOURCE is missing`},
		{"source promote prod a b", `unexpected argument "b"`},
		{"source promote prod --output json", `argument SOURCE is missing`},
		{"source weight prod a", `argument N is missing`},
		{"source weight prod a heavy", `N: expected a whole number of 0 or more, got "heavy"`},
		{"source weight prod a -- -1", `N: expected a whole number of 0 or more, got "-1"`},
		{"source weight prod a -1", `unknown flag --1`},
		{"cluster join", `argument ADDRESS is missing`},
		{"cluster remove", `argument NAME|UUID is missing`},
		{"cluster transfer-leadership a b", `unexpected argument "b"`},
		{"status --outptu json", `unknown flag --outptu; did you mean --output?`},
		{"status -force", `flag --force does not apply to "status"`},
		{"status --output", `flag --output needs a value`},
		{"status --output xml", `--output: expected table or json, got "xml"`},
		{"destination skip lts --to soon", `--to: expected a whole number of 0 or more, got "soon"`},
		{"run now", `unexpected argument "now"`},
		{"run --storage.max-byte 1GiB", `unknown flag --storage.max-byte; did you mean --storage.max-bytes?`},
		{"run --storage.max-bytes much", `--storage.max-bytes: storage.max_bytes: expected a size such as`},
		{"run --sources.max-lag late", `--sources.max-lag: sources.max_lag: expected a duration such as`},
		{"run --web.enable-lifecycle=maybe", `--web.enable-lifecycle: expected true or false, got "maybe"`},
		{"run --storage.when-full panic", `--storage.when-full: storage.when_full: expected reject or drop_oldest, got "panic"`},
		{"run --remote-write.url lts", `--remote-write.url: remote_write[0].url: expected a URL such as`},
		{"run --log.level loud", `--log.level: expected debug, info, warn or error, got "loud"`},
		{"run --log.format xml", `--log.format: expected logfmt or json, got "xml"`},
		{"config check", `argument FILE is missing`},
		{"completion sh", `SHELL: expected bash, zsh or fish, got "sh"`},
		{"dead-letter retry", `expected an ID, --destination, --reason or --all`},
		{"dead-letter purge x1 --all", `expected an ID, --destination, --reason or --all`},
		{"status --watch -o json", `--watch: expected --output table`},
		{"status --url http://%", `--url: expected a URL such as http://n1:6745`},
		{"config default x", `unexpected argument "x"`},
		{"wal dump --from x", `--from: expected a whole number of 0 or more, got "x"`},
		{"tls node ../n1", `NAME: expected the name of a node, got "../n1"`},
		{"-o json status --output table", `flag --output is repeated, but takes only one value`},
		{"members --wide --wide=false", `flag --wide is repeated`},
		{"tls ca --days 0", `--days: expected 1 to 36500, got 0`},
	}
	for _, tt := range tests {
		t.Run(tt.line, func(t *testing.T) {
			p := newTestProgram()
			p.check(t, tt.line, exitUsage, tt.want, "--help\".\n")
			if p.out.Len() > 0 {
				t.Errorf("standard output: %q", p.out.String())
			}
		})
	}
}

func TestNoCommandIgnoresARepeatedFlag(t *testing.T) {
	app := newTestProgram().app()
	leaves(app.Commands, "", func(path string, c *cli.Command) {
		for name, flag := range collectFlags(c) {
			first, second := "--"+flag.Names()[0]+"=1", "--"+name+"=0" // valid for switches and numbers
			if flag.Names()[0] == "output" {
				first, second = "--output=json", "--"+name+"=table"
			}
			words := slices.Concat([]string{first}, strings.Fields(path), strings.Fields(c.ArgsUsage), []string{second})
			line, err := parseCommandLine(app, words)
			if _, isList := flag.(cli.DocGenerationSliceFlag); isList {
				expect.NoError(t, err)
				expect.Equal(t, fmt.Sprint(words), len(line.flags), 2)
			} else if err == nil || !strings.Contains(err.Error(), "--"+flag.Names()[0]+" is repeated") {
				t.Errorf("%s: %v", words, err)
			}
		}
	})
	_, err := parseCommandLine(app, strings.Fields("destination skip lts -y --yes"))
	expect.NoError(t, err)
}

func TestUsageErrorOfEnvironment(t *testing.T) {
	p := newTestProgram()
	p.env["HIGHLANDER_STORAGE_MAX_BYTES"] = "much"
	p.check(t, "run", exitUsage, "HIGHLANDER_STORAGE_MAX_BYTES: storage.max_bytes: expected a size")
}

func TestHelp(t *testing.T) {
	golden(t, "help.golden", helpOf(t, "--help"))
	golden(t, "help_run.golden", helpOf(t, "run --help"))
	golden(t, "help_source_promote.golden", helpOf(t, "source promote -h"))
	for _, same := range [][2]string{
		{"--help", "help"}, {"--help", "-h"}, {"--help", ""}, {"source --help", "source"}, {"source list --help", "source ls --help"}, {"source --help", "help source"}, {"source pin --help", "help source pin"},
		{"source pin --help", "source help pin"}, {"source pin --help", "--help source pin"}, {"source pin -h", "source pin a b c --help"},
	} {
		if a, b := helpOf(t, same[0]), helpOf(t, same[1]); a != b {
			t.Errorf("%q and %q differ", same[0], same[1])
		}
	}
}

func helpOf(t *testing.T, line string) string {
	t.Helper()
	p := newTestProgram()
	if status := p.run(strings.Fields(line)); status != exitDone || p.errOut.Len() > 0 {
		t.Errorf("%q: status %d, %s", line, status, p.errOut.String())
	}
	return p.out.String()
}

// leaves visits all commands that have an action, with their full names.
func leaves(commands []*cli.Command, prefix string, visit func(path string, c *cli.Command)) {
	for _, c := range commands {
		if c.Hidden {
			continue
		}
		path := strings.TrimSpace(prefix + " " + c.Name)
		if len(c.Subcommands) > 0 {
			leaves(c.Subcommands, path, visit)
		} else {
			visit(path, c)
		}
	}
}

// The program has exactly the documented commands, each with its arguments.
func TestDocumentedCommandsExist(t *testing.T) {
	var got []string
	leaves(newTestProgram().app().Commands, "", func(path string, c *cli.Command) {
		got = append(got, strings.TrimSpace(path+" "+c.ArgsUsage))
	})
	golden(t, "commands.golden", strings.Join(got, "\n")+"\n")
}

// Every command has a help text and an action. A flag may stand before the command, so a flag with the same name must have the same type in
// all commands.
func TestCommandsAreComplete(t *testing.T) {
	switches := map[string]bool{}
	leaves(newTestProgram().app().Commands, "", func(path string, c *cli.Command) {
		if c.Usage == "" || c.Action == nil {
			t.Errorf("%s: no usage or no action", path)
		}
		for name, f := range collectFlags(c) {
			_, isSwitch := f.(*cli.BoolFlag)
			if before, seen := switches[name]; seen && before != isSwitch {
				t.Errorf("--%s is a switch at one command only", name)
			}
			switches[name] = isSwitch
			usage := f.(cli.DocGenerationFlag).GetUsage()
			if usage == "" || isSwitch == strings.Contains(usage, "`") {
				t.Errorf("%s --%s: usage %q", path, name, usage)
			}
		}
	})
}

// Every reading command has the flag --url. If one does not, its help says why, and its errors do not advise to use the flag.
func TestReadingCommandsWithoutURL(t *testing.T) {
	var without []string
	leaves(newTestProgram().app().Commands, "", func(path string, c *cli.Command) {
		flags := collectFlags(c)
		if flags["admin.socket"] == nil || flags["url"] != nil || !strings.Contains("list show", c.Name) {
			return
		}
		without = append(without, path)
		if help := helpOf(t, path+" --help"); !strings.Contains(help, "there is no --url") {
			t.Errorf("%s does not say why there is no --url:\n%s", path, help)
		}
		p := newTestProgram()
		line := append(strings.Fields(path), strings.Fields(c.ArgsUsage)...)
		if status := p.run(append(line, "--storage.path", t.TempDir())); status != exitFailed || strings.Contains(p.errOut.String(), "--url") {
			t.Errorf("%s: status %d, %s", path, status, p.errOut.String())
		}
	})
	if want := "dead-letter list, dead-letter show, config show"; strings.Join(without, ", ") != want {
		t.Errorf("without --url: %q, want %s", without, want)
	}
}

func TestNumberOfArgumentsIsChecked(t *testing.T) {
	for usage, want := range map[string]struct{ least, most int }{"": {0, 0}, "A": {1, 1}, "A B": {2, 2}, "[A]": {0, 1}, "A [B]": {1, 2}} {
		app := &cli.App{Name: "x", Commands: []*cli.Command{{Name: "y", ArgsUsage: usage}}}
		for n := range 4 {
			_, err := parseCommandLine(app, strings.Fields("y"+strings.Repeat(" a", n)))
			if (err == nil) != (n >= want.least && n <= want.most) {
				t.Errorf("%q with %d arguments: %v", usage, n, err)
			}
		}
	}
}

// The chart passes --config.file before extraArgs, and a wrapper script may pass --output before its caller's flags.
func TestFlagMayBeRepeatedWithTheSameValue(t *testing.T) {
	for _, line := range []string{"run --config.file a.yml --config.file a.yml", "-o json status --output json"} {
		if _, err := parseCommandLine(newTestProgram().app(), strings.Fields(line)); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
}
