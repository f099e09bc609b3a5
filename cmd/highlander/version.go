package main

import (
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/prometheus/common/version"
	"github.com/urfave/cli/v2"
)

func versionCommand(p *program) *cli.Command {
	return &cli.Command{
		Name:  "version",
		Usage: "print the version",
		Flags: []cli.Flag{outputFlag()},
		Action: p.action(func(c *invocation) error {
			fields := map[string]string{
				"version": buildVersion(), "revision": version.GetRevision(), "date": version.BuildDate,
				"go": runtime.Version(), "platform": runtime.GOOS + "/" + runtime.GOARCH,
			}
			return c.out.print(fields, func() {
				fmt.Fprintln(c.out, "highlander", fields["version"])
				for _, name := range []string{"revision", "date", "go", "platform"} {
					if fields[name] != "" {
						fmt.Fprintf(c.out, "  %-9s %s\n", name, fields[name])
					}
				}
			})
		}),
	}
}

// buildVersion is the version that the Makefile writes into the binary, else the version that the Go tool recorded.
func buildVersion() string {
	if version.Version != "" {
		return version.Version
	}
	info, ok := debug.ReadBuildInfo()
	if !ok || info.Main.Version == "" || info.Main.Version == "(devel)" {
		return "devel"
	}
	return strings.TrimPrefix(info.Main.Version, "v")
}

// init names the revision of a `go install …@version`, which has no repository to ask. The metric build_info shows it too.
func init() {
	if info, ok := debug.ReadBuildInfo(); ok && version.GetRevision() == "unknown" {
		version.Revision = revisionOfModule(info.Main.Version)
	}
}

// pseudoVersion matches the end of a version that the Go tool made for a commit without a tag.
var pseudoVersion = regexp.MustCompile(`[-.][0-9]{14}-([0-9a-f]{12})(\+.*)?$`)

// revisionOfModule returns the commit in a module's version, or else its tag. It is empty if there is no version.
func revisionOfModule(moduleVersion string) string {
	if found := pseudoVersion.FindStringSubmatch(moduleVersion); found != nil {
		return found[1]
	}
	if moduleVersion == "(devel)" {
		return ""
	}
	return moduleVersion
}
