package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"
	"go.yaml.in/yaml/v3"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
)

func configCommand(p *program) *cli.Command {
	return &cli.Command{
		Name:  "config",
		Usage: "check, show or reload the configuration",
		Subcommands: []*cli.Command{
			{Name: "check", ArgsUsage: "FILE", Usage: "validate a configuration file",
				Description: "FILE may also be an unchanged remote_write section of a Prometheus configuration. The files that it names are\n" +
					"read as well. To test the network too, run \"highlander doctor\".",
				Flags: []cli.Flag{expandEnvFlag(""), outputFlag()}, Action: p.action(checkConfigFile)},
			{Name: "show", Usage: "show the configuration that a node uses, with secrets hidden",
				Description: "Run this command on the node: the web port does not serve the configuration, so there is no --url.",
				Flags:       adminFlags(), Action: p.action(showConfig)},
			reloadCommand(p),
			{Name: "default", Usage: "print a file with every key at its default",
				Action: func(*cli.Context) error {
					_, err := fmt.Fprint(p.out, config.DefaultFile())
					return err
				}},
		},
	}
}

// loadConfig reads a configuration file. Environment variables replace its values, as they do for a node.
// expand turns on variables in the file, as --config.expand-env does.
func (c *invocation) loadConfig(file string, expand bool) (config.Config, []config.Warning, error) {
	getenv, err := c.variablesOfFile()
	if err != nil {
		return config.Config{}, nil, err
	}
	if expand {
		getenv = c.getenv
	}
	cfg, warnings, err := config.Load(file, getenv)
	if err != nil {
		return cfg, warnings, err
	}
	for _, text := range c.variableWarnings(file) {
		warnings = append(warnings, config.Warning{Text: text})
	}
	override, err := c.readOverrides()
	if err == nil {
		err = override(&cfg)
	}
	return cfg, warnings, err
}

// configCheck is the result of `config check` as JSON.
type configCheck struct {
	File     string   `json:"file"`
	Valid    bool     `json:"valid"`
	Summary  string   `json:"summary,omitempty"`
	Errors   []string `json:"errors"`
	Warnings []string `json:"warnings"`
}

func checkConfigFile(c *invocation) error {
	file := c.Args().First()
	summary, warnings, invalid := c.validateConfig(file)
	if errors.As(invalid, new(*usageError)) {
		return invalid
	}
	result := configCheck{File: file, Valid: invalid == nil, Summary: summary, Errors: []string{}, Warnings: []string{}}
	for _, w := range warnings {
		result.Warnings = append(result.Warnings, w.String())
	}
	if invalid != nil {
		result.Errors = strings.Split(invalid.Error(), "\n")
	}
	err := c.out.print(result, func() {
		for _, w := range result.Warnings {
			fmt.Fprintf(c.errOut, "warning: %s\n", w)
		}
		if result.Valid {
			fmt.Fprintf(c.out, "%s is valid: %s\n", file, summary)
		}
	})
	if err == nil && invalid != nil && c.out.json {
		return errPrinted
	}
	return errors.Join(invalid, err)
}

// validateConfig checks a configuration file and the files that it names. Only a valid file has a summary.
func (c *invocation) validateConfig(file string) (summary string, _ []config.Warning, _ error) {
	cfg, warnings, err := c.loadConfig(file, false)
	if err != nil {
		return "", nil, err
	}
	more, err := cfg.Check(c.now())
	warnings = append(warnings, more...)
	if err == nil {
		err = cfg.CheckReload()
	}
	if err != nil {
		return "", warnings, err
	}
	if len(cfg.RemoteWrite) == 0 { // a running node reports this as the problem destination_unconfigured
		warnings = append(warnings, config.Warning{Origin: file,
			Text: "there is no destination, so writes are rejected; add one under remote_write, or run the node with --remote-write.url"})
	}
	return cfg.Summary(), warnings, nil
}

func showConfig(c *invocation) error {
	var inForce api.ConfigInForce
	if err := c.nodeClient().get("/v1/config", &inForce); err != nil {
		return err
	}
	inForce.YAML = config.HideKeys(inForce.YAML)
	doc, err := c.readStatus()
	if err != nil {
		return err
	}
	fields := struct {
		File        string         `json:"file"`
		Config      map[string]any `json:"config"`
		Differences []api.Problem  `json:"differences"`
	}{File: inForce.File, Differences: []api.Problem{}}
	if err := yaml.Unmarshal([]byte(inForce.YAML), &fields.Config); err != nil {
		return fmt.Errorf("configuration of the node: %w", err)
	}
	for _, problem := range doc.Problems {
		if problem.Kind == "configuration_differs" {
			fields.Differences = append(fields.Differences, problem)
		}
	}
	return c.out.print(fields, func() {
		source := "flags and environment variables alone"
		if inForce.File != "" {
			source = inForce.File + ", flags and environment variables"
		}
		comments := []string{fmt.Sprintf("In force on %s, from %s.", printable(doc.Node.ID), printable(source))}
		for _, d := range fields.Differences {
			comments = append(comments, printable(d.Text)+".")
		}
		for _, comment := range comments {
			fmt.Fprintln(c.out, "# "+strings.Join(wrapText(comment, c.out.textWidth()-2), "\n# "))
		}
		fmt.Fprint(c.out, inForce.YAML)
	})
}
