package main

import (
	"path/filepath"
	"regexp"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/internal/humanize"
)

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
