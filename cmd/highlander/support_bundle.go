package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/prometheus/common/version"
	"github.com/urfave/cli/v2"

	"github.com/highlander-io/highlander/cmd/internal/bundle"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/wal"
)

func supportBundleCommand(p *program) *cli.Command {
	return &cli.Command{
		Name: "support-bundle", ArgsUsage: "[FILE]", Usage: "write an archive about this node for a bug report",
		Description: "The archive has the version, the configuration without secrets, the status, metrics, histories, gaps, a summary\n" +
			"of the log on disk, goroutines and profiles. It lists what could not be collected. No leader is needed.\n" +
			"FILE defaults to highlander-HOST-TIME.tar.gz. With -, the archive goes to standard output.",
		Flags: adminFlags(), Action: p.action(writeSupportBundle),
	}
}

func writeSupportBundle(c *invocation) error {
	host, _ := os.Hostname() // the time alone is a usable name
	name := "highlander-" + host + "-" + c.now().UTC().Format("20060102-150405")
	path := cmp.Or(c.Args().First(), name+".tar.gz")
	if path == "-" && c.out.json {
		return usageErrorf(c.Context, "--output json: expected a FILE other than -")
	}
	collected, err := collectBundle(c)
	if err != nil {
		return err
	}
	for _, line := range collected.Missing() {
		fmt.Fprintf(c.errOut, "warning: not collected: %s\n", printable(line))
	}
	if path == "-" {
		return collected.Write(c.out, name, c.now())
	}
	file, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("%w; name another FILE, or - for standard output", err)
	}
	if err := errors.Join(collected.Write(file, name, c.now()), file.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	result := struct {
		File    string   `json:"file"`
		Files   []string `json:"files"`
		Missing []string `json:"not_collected"`
	}{path, collected.Names(), collected.Missing()}
	return c.out.print(result, func() {
		c.say("Wrote %s with %s.", path, humanize.Count(len(result.Files), "file"))
		c.say("It contains names, addresses and the storages' error messages, so review it before you publish it. " +
			"Attach the node's log output too, for example from `journalctl -u highlander`.")
	})
}

// collectBundle fails only if neither the node nor its log can be read.
func collectBundle(c *invocation) (bundle.Bundle, error) {
	node := c.nodeClient()
	if node.unfit != nil {
		return bundle.Bundle{}, node.unfit
	}
	build := bundle.File{Name: "version.txt"}
	build.Content = fmt.Appendf(nil, "highlander %s, revision %s %s\n", buildVersion(), version.GetRevision(), version.BuildContext())
	log := bundle.File{Name: "wal.json"}
	log.Content, log.Err = summarizeLogIn(filepath.Join(filepath.Dir(node.socket), "wal"))
	collected := bundle.Collect(c.ctx, node.Client, build, log)
	if len(collected.Names()) == 1 { // only the version
		return collected, fmt.Errorf("nothing was collected:\n%s", strings.Join(collected.Missing(), "\n"))
	}
	return collected, nil
}

func summarizeLogIn(dir string) ([]byte, error) {
	layout, err := wal.Inspect(dir)
	if err != nil {
		return nil, explainWALError(dir, err)
	}
	return json.MarshalIndent(layout, "", "  ")
}
