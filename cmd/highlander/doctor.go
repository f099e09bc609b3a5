package main

import (
	"cmp"
	"fmt"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cmd/internal/doctor"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
)

// packagedConfig is where the packages put the configuration file.
const packagedConfig = "/etc/highlander/highlander.yml"

func doctorCommand(p *program) *cli.Command {
	return &cli.Command{
		Name: "doctor", ArgsUsage: "[FILE]", Usage: "check configuration, nodes, clocks and destinations",
		Description: "FILE is a configuration file, by default the local node's. The command sends each destination samples of the\n" +
			"series highlander_doctor: a current one, one about as old as its out_of_order_time_window or else two hours old,\n" +
			"and one that is a year old. While old samples are waiting for delivery, it sends no newer sample. If no node can\n" +
			"tell whether samples are waiting, it sends a request without samples. It also queries the URLs under verify.\n" +
			"The exit status is 1 if something is wrong.",
		Flags: adminFlags(
			&cli.StringFlag{Name: "tenant", Usage: "`TENANT` the tenant of the test samples (X-Scope-OrgID)"},
			&cli.BoolFlag{Name: "write-samples", Usage: "send test samples even if the backlog is unknown; a storage may then refuse older samples"},
		),
		Action: p.action(runDoctor),
	}
}

func runDoctor(c *invocation) error {
	if err := c.findNodeByFile(c.Args().First()); err != nil {
		return err
	}
	in := doctor.Input{
		Now: c.now(), Tenant: c.String("tenant"), WriteSamples: c.Bool("write-samples"),
		Probe: egress.Probe, ProbeLate: egress.ProbeLate, AskBuffer: egress.AskBuffer, AskStreamDedup: egress.AskStreamDedup,
		ProbeAnyAge: egress.ProbeAnyAge,
	}
	in.NoNode = c.nodeClient().status(&in.Status)
	var err error
	if in.Config, err = c.findConfigToCheck(in.NoNode); err != nil {
		return err
	}
	found, isWrong := doctor.Run(c.ctx, &in)
	err = c.out.print(found, func() { printFindings(c.out, found) })
	if err == nil && isWrong {
		return errPrinted
	}
	return err
}

// findNodeByFile lets a configuration file that tells its data directory stand for --config.file, unless a flag names
// the node. Errors in the file are left to the checks.
func (c *invocation) findNodeByFile(file string) error {
	if file == "" || c.IsSet("config.file") || c.IsSet("admin.socket") {
		return nil
	}
	getenv, err := c.variablesOfFile()
	if err != nil {
		return err
	}
	dir, err := config.LoadStoragePath(file, getenv)
	if tellsDir := err == nil && cmp.Or(dir, packagedDataDir(file)) != ""; tellsDir {
		return c.Set("config.file", file)
	}
	return nil
}

func printFindings(out *printer, found []doctor.Finding) {
	marks := map[string]string{doctor.Fine: "✓ ", api.Warning: "! ", api.Critical: "✗ "}
	colours := map[string]string{doctor.Fine: green, api.Warning: yellow, api.Critical: red}
	for _, f := range found {
		out.printWrapped(colours[f.Severity], marks[f.Severity], printable(f.Text))
		if f.Action != "" {
			out.printWrapped("", "  → ", printable(f.Action))
		}
	}
}

// findConfigToCheck returns the configuration for the doctor. The file is FILE, else the file of the node that runs on this
// machine, else that of --config.file, else packagedConfig.
func (c *invocation) findConfigToCheck(noNode error) (found doctor.Configuration, _ error) {
	var inForce api.ConfigInForce
	file := c.Args().First()
	if file == "" && noNode == nil {
		if err := c.nodeClient().get("/v1/config", &inForce); err != nil {
			return found, err
		}
		file = inForce.File
	}
	if file == "" && noNode != nil {
		file = c.flagValue("config.file")
	}
	if _, err := os.Stat(packagedConfig); file == "" && noNode != nil && err == nil {
		file = packagedConfig
	}
	if file == "" && noNode != nil {
		return found, fmt.Errorf("%w; to check a file, name it: highlander doctor FILE", noNode)
	}
	found.InForce = inForce
	if file != "" {
		found.LoadFile = func() (config.Config, []config.Warning, error) { return c.loadConfig(file, inForce.ExpandsEnv) }
	}
	return found, nil
}
