package main

import (
	"fmt"
	"slices"

	"github.com/highlander-io/highlander/config"
)

// The flags, variables and commands of release 0.1.0 still work. The help does not show them.

// currentFlag returns the current name of a flag, and records a warning if name is deprecated. ignored is true for an
// old flag that takes a value but no longer has any effect.
func (l *commandLine) currentFlag(name string) (current string, ignored bool) {
	for _, old := range config.OldNames() {
		if name == old.Flag {
			l.warnOnce(old.Warning("--"+old.Flag, "--"+old.NewFlag))
			return old.NewFlag, old.NewFlag == ""
		}
	}
	return name, false
}

// currentCommand returns the current name of a subcommand, and records a warning if name is deprecated. l.name is the
// command that has been read so far.
func (l *commandLine) currentCommand(name string) string {
	if l.name == "highlander dead-letter" && name == "replay" {
		l.warnOnce("dead-letter replay is deprecated, use dead-letter retry")
		return "retry"
	}
	return name
}

func (l *commandLine) warnOnce(text string) {
	if !slices.Contains(l.warnings, text) {
		l.warnings = append(l.warnings, text)
	}
}

// oldVariable returns the value and the name of a flag's deprecated environment variable, or empty strings if it is not
// set.
func (p *program) oldVariable(flag string) (value, name string) {
	for _, old := range config.OldNames() {
		if name := config.EnvName(old.Flag); flag == old.NewFlag && p.getenv(name) != "" {
			return p.getenv(name), name
		}
	}
	return "", ""
}

// warnOfOldNames prints the warnings about deprecated names on the command line. For a command that logs, it stores
// them instead, so that they appear in the log's format.
func (p *program) warnOfOldNames(line *commandLine) {
	if _, logs := collectFlags(line.command)["log.format"]; logs && !line.help {
		p.oldNames = line.warnings
		return
	}
	for _, text := range line.warnings {
		fmt.Fprintf(p.errOut, "warning: %s\n", text)
	}
}

// oldVariableWarnings returns a warning for each old environment variable that is set.
func (p *program) oldVariableWarnings() (warnings []string) {
	for _, old := range config.OldNames() {
		name, successor := config.EnvName(old.Flag), config.EnvName(old.NewFlag)
		if name != successor && p.getenv(name) != "" {
			warnings = append(warnings, old.Warning(name, successor))
		}
	}
	return warnings
}
