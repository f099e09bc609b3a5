package docs

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/upgrade"
)

var (
	commandName = regexp.MustCompile(`^[a-z -]+`)
	helpFlag    = regexp.MustCompile(`(?m)^  (--[a-z.-]+)`)
	endpoint    = regexp.MustCompile("`((?:GET|POST|PUT) /[^` ]*)`")
)

// commonFlags are explained once, above the table of commands.
var commonFlags = []string{"--admin.socket", "--storage.path", "--config.file", "--config.expand-env", "--url", "--output"}

// The page about commands lists every command, with the summary and the flags of its help.
func TestCommandsPageListsEveryCommand(t *testing.T) {
	var table strings.Builder
	runHelp := harness.MustRun(t, "run", "--help")
	for usage := range strings.Lines(readPage(t, "cmd/highlander/testdata/commands.golden")) {
		usage = strings.TrimSpace(usage)
		help := harness.MustRun(t, append(strings.Fields(commandName.FindString(usage)), "--help")...)
		title, _, _ := strings.Cut(help, "\n")
		_, summary, _ := strings.Cut(title, ": ")
		var flags []string
		for _, found := range helpFlag.FindAllStringSubmatch(help, -1) {
			configuresNode := (usage == "run" || usage == "cluster recover") && strings.Contains(runHelp, found[0])
			if !configuresNode && !slices.Contains(commonFlags, found[1]) {
				flags = append(flags, "`"+found[1]+"`")
			}
		}
		usage = strings.ReplaceAll(usage, "|", `\|`)
		fmt.Fprintf(&table, "| `%s` | %s | %s |\n", usage, summary, strings.Join(flags, ", "))
	}
	checkGeneratedPart(t, "docs/commands.md", "|---|---|---|\n", "\n## ", table.String(), strings.TrimSpace)
}

// The page about the API lists exactly the endpoints that a node serves, each under its port.
func TestAPIPageListsEveryEndpoint(t *testing.T) {
	t.Parallel()
	web, admin, _ := strings.Cut(readPage(t, "docs/api.md"), "\n## Admin socket\n")
	listed := upgrade.Names{}
	for port, section := range map[string]string{"web": web, "admin": admin} {
		for _, found := range endpoint.FindAllStringSubmatch(section, -1) {
			listed["route "+port+" "+found[1]] = true
		}
	}
	node := harness.NewNode(t, "n1", harness.DestinationAt("lts", "http://"+harness.Address(harness.FreePort())))
	node.Start().WaitReady()
	served := upgrade.ListRoutes(t, node, harness.Root())
	got, want := strings.Join(listed.Lines(), "\n")+"\n", strings.Join(served.Lines(), "\n")+"\n"
	if got != want {
		t.Errorf("docs/api.md differs from the routes of a node:\n%s", difference(got, want))
	}
}
