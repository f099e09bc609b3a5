package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	"go.yaml.in/yaml/v3"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/internal/humanize"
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

func expandEnvFlag(category string) cli.Flag {
	return &cli.BoolFlag{
		Name: config.ExpandEnvFlag, Category: category,
		Usage: "replace ${NAME} and ${NAME:-default} in the values of the file by environment variables",
	}
}

// configFileFlags returns the flags with which a command finds a node by its configuration file.
func configFileFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "config.file", Usage: "`FILE` the node's configuration, which names its data directory"},
		expandEnvFlag(""),
	}
}

// variablesOfFile returns the function that looks up variables in a configuration file, or nil without
// --config.expand-env.
func (c *invocation) variablesOfFile() (func(string) string, error) {
	if on, err := c.flagIsOn(config.ExpandEnvFlag); err != nil || !on {
		return nil, err
	}
	return c.getenv, nil
}

// dataDirOfFile returns the data directory of the node that runs with --config.file: the file's storage.path, or else
// the directory that the systemd unit uses for that file, or else the default. It returns an empty string if no file is
// given, or if the file is named only by an environment variable and does not lead to a node's data directory.
func (c *invocation) dataDirOfFile() (string, error) {
	file := c.flagValue("config.file")
	if file == "" {
		return "", nil
	}
	getenv, err := c.variablesOfFile()
	if err != nil {
		return "", err
	}
	dir, err := config.LoadStoragePath(file, getenv)
	// The environment variable is meant for `run`, whose flags may name a different directory. So use it only if it
	// leads to a directory that a node uses.
	if !c.IsSet("config.file") && (err != nil || dir != "" && !isUsedByNode(dir)) {
		return "", nil
	}
	if err != nil || dir != "" {
		return dir, err
	}
	if dir = packagedDataDir(file); dir == "" && c.IsSet("config.file") {
		dir = config.Default().Storage.Path // as for `run`; the packaged node on this machine is another one
	}
	return dir, nil
}

// packagedDataDir returns the data directory that the systemd units give to the node with this file: /var/lib/NAME for
// /etc/highlander/NAME.yml, where NAME is highlander or highlander@INSTANCE. It returns an empty string for other
// files, and for highlander.yml if its directory has no node's data.
func packagedDataDir(file string) string {
	file, _ = filepath.Abs(file) // Abs fails only if there is no working directory
	name, isYAML := strings.CutSuffix(filepath.Base(file), ".yml")
	isOfUnit := name == "highlander" || strings.HasPrefix(name, "highlander@")
	if !isYAML || !isOfUnit || filepath.Dir(file) != filepath.Dir(packagedConfig) {
		return ""
	}
	if dir := filepath.Join("/var/lib", name); name != "highlander" || isUsedByNode(dir) {
		return dir
	}
	return ""
}

// nodeCommand matches the start of a suggested command that uses the admin socket and gives the same result on every
// node. It excludes `status`, `doctor` and `config show`, because advice to run those is often about another node.
var nodeCommand = regexp.MustCompile(
	"^`highlander (?:(?:source|destination|dead-letter|gap) [a-z]+|cluster (?:status|remove|transfer-leadership)|refill|verify)")

// withOwnFile adds this invocation's --config.file to the commands that sentence suggests in backquotes, so that they
// reach the same node when they are pasted. It changes nothing if another flag names the node.
func (c *invocation) withOwnFile(sentence string) string {
	if !c.IsSet("config.file") || c.IsSet("url") || c.IsSet("storage.path") || c.IsSet("admin.socket") {
		return sentence
	}
	flags := " --config.file " + humanize.ShellWord(c.String("config.file"))
	if c.Bool(config.ExpandEnvFlag) {
		flags += " --" + config.ExpandEnvFlag
	}
	return humanize.Spans.ReplaceAllStringFunc(sentence, func(span string) string {
		return nodeCommand.ReplaceAllStringFunc(span, func(command string) string { return command + flags })
	})
}

func reloadCommand(p *program) *cli.Command {
	return &cli.Command{
		Name: "reload", Usage: "make a node reload its configuration file",
		Description: "The exit status is 0 if the whole file is in effect. It is 1 if the file is invalid, or if a change needs a\n" +
			"restart. In a cluster, run this command on each node.",
		Flags: adminFlags(), Action: p.action(reloadConfig),
	}
}

func reloadConfig(c *invocation) error {
	var result api.Reload
	err := c.nodeClient().post(api.ReloadPath, struct{}{}, &result)
	if err != nil {
		return err
	}
	err = c.out.print(result, func() {
		for _, warning := range result.Warnings {
			fmt.Fprintf(c.errOut, "warning: %s\n", printable(warning))
		}
		switch {
		case len(result.NeedsRestart) > 0:
			c.say("Reloaded %s.", result.File)
			c.say("Restart the node to apply %s. All other changes are in effect.", humanize.List(result.NeedsRestart))
		case result.Changed == nil:
			c.say("Reloaded %s.", result.File)
		case *result.Changed:
			c.say("Reloaded %s. The changes are in effect.", result.File)
		default:
			c.say("Reloaded %s. No setting in this file has changed.", result.File)
		}
		for _, change := range result.NewURLs {
			c.say("%s", describeNewURL(change))
		}
		for _, move := range result.Moved {
			c.say("%s", move.Text())
		}
	})
	if err == nil && len(result.NeedsRestart) > 0 {
		return errPrinted
	}
	return err
}

func describeNewURL(change api.NewURL) string {
	samples := humanize.Count(change.WaitingSamples, "waiting sample")
	if change.WaitingSamples == 0 {
		samples = "No samples are waiting, and new ones"
	}
	condition := ""
	if change.AwaitsLeader {
		condition = " once the leader has this change"
	}
	return fmt.Sprintf("The URL of %s has changed. %s will go to %s%s.",
		humanize.Name(change.Destination), samples, printable(change.URL), condition)
}

var (
	// serviceVariable matches what Kubernetes sets in each pod for a Service whose name begins with highlander.
	serviceVariable = regexp.MustCompile(`^\w+_(SERVICE_(HOST|PORT\w*)=|PORT_\d+_(TCP|UDP|SCTP)\w*=|PORT=(tcp|udp|sctp)://)`)
	// balancerVariables are used by the HAProxy configurations in scripts/. HAProxy may share its environment with a
	// node.
	balancerVariables = []string{"HIGHLANDER_BIND", "HIGHLANDER_GROUP", "HIGHLANDER_TENANT"}
)

// variableWarnings returns a warning for each environment variable that starts with HIGHLANDER_
// and has no effect. file is the configuration file, which may refer to additional variables.
func (p *program) variableWarnings(file string) []string {
	var known []string
	for flag := range collectFlags(rootCommand(p.app())) {
		known = append(known, config.EnvName(flag))
	}
	slices.Sort(known)
	harmless := slices.Concat(known, balancerVariables)
	var content []byte
	if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() { // a pipe can be read only once
		content, _ = os.ReadFile(file) // its reader reports an error
	}
	var warnings []string
	for _, variable := range slices.Sorted(slices.Values(p.environ())) {
		name, value, _ := strings.Cut(variable, "=")
		if !strings.HasPrefix(name, config.EnvName("")) || value == "" || slices.Contains(harmless, name) {
			continue
		}
		isInFile := strings.Contains(string(content), "${"+name+"}") || strings.Contains(string(content), "${"+name+":-")
		if !isInFile && !serviceVariable.MatchString(variable) {
			warnings = append(warnings, fmt.Sprintf("the variable %s has no effect%s", printable(name), didYouMean("", name, known)))
		}
	}
	return warnings
}
