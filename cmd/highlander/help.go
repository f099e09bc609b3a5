package main

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/urfave/cli/v2"
)

// printHelp prints the help of a command: what it does, how to call it, its subcommands and its flags.
func printHelp(w io.Writer, c *cli.Command, name string) {
	fmt.Fprintf(w, "%s: %s\n\nUsage: %s\n", name, c.Usage, usageLine(name, c))
	if c.Description != "" {
		fmt.Fprintf(w, "\n%s\n", c.Description)
	}
	if len(c.Subcommands) > 0 {
		fmt.Fprint(w, "\nCommands:\n")
		columns := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
		for _, sub := range c.VisibleCommands() {
			fmt.Fprintf(columns, "  %s\t%s\n", strings.TrimSpace(sub.Name+" "+sub.ArgsUsage), sub.Usage)
		}
		_ = columns.Flush()
		fmt.Fprintf(w, "\nRun \"%s COMMAND --help\" for details.\n", name)
	}
	printFlags(w, c.Flags)
}

func usageLine(name string, c *cli.Command) string {
	switch {
	case len(c.Subcommands) > 0:
		name += " COMMAND [FLAGS]"
	case len(c.Flags) > 0:
		name += " [FLAGS]"
	}
	return strings.TrimSpace(name + " " + c.ArgsUsage)
}

// The explanations of flags begin in column helpIndent, and are helpWidth characters wide.
const (
	helpIndent = 40
	helpWidth  = 80
)

// printFlags prints flags in the given order, with a heading for each category.
func printFlags(w io.Writer, flags []cli.Flag) {
	heading := ""
	for _, flag := range flags {
		category := flag.(cli.CategorizableFlag).GetCategory()
		if category == "" {
			category = "Flags"
		}
		if category != heading {
			heading = category
			fmt.Fprintf(w, "\n%s:\n", heading)
		}
		names, value, usage := describeFlag(flag)
		head := strings.TrimRight("  "+names+" "+value, " ")
		if len(head) > helpIndent-2 {
			fmt.Fprintln(w, head)
			head = ""
		}
		for _, line := range wrapText(usage, helpWidth) {
			fmt.Fprintf(w, "%-*s%s\n", helpIndent, head, line)
			head = ""
		}
	}
}

// describeFlag returns a flag's names, the placeholder for its value, such as FILE, and its explanation with the default. In the usage text
// of a flag, the placeholder stands in backquotes.
func describeFlag(f cli.Flag) (names, value, usage string) {
	flag := f.(cli.DocGenerationFlag)
	before, rest, _ := strings.Cut(flag.GetUsage(), "`")
	value, after, _ := strings.Cut(rest, "`")
	usage = strings.TrimSpace(before + strings.TrimSpace(after))
	if byDefault := strings.Trim(flag.GetValue(), `"`); byDefault != "" && byDefault != "false" && !strings.Contains(usage, "(default") {
		usage += fmt.Sprintf(" (default: %s)", byDefault)
	}
	return "--" + strings.Join(f.Names(), ", -"), value, usage
}

func manCommand(p *program) *cli.Command {
	return &cli.Command{
		Name: "man", Usage: "print the manual page",
		Description: "To read it:  highlander man | man -l -",
		Action: p.action(func(c *invocation) error {
			_, err := fmt.Fprint(c.out, manualPage(rootCommand(c.App)))
			return err
		}),
	}
}

// manualPage returns the manual page in roff, the format of man pages. The page that urfave/cli makes shows flags in Go syntax.
func manualPage(program *cli.Command) string {
	var page strings.Builder
	fmt.Fprintf(&page, ".TH HIGHLANDER 1\n.SH NAME\nhighlander \\- %s\n", escapeRoff(program.Usage))
	fmt.Fprintf(&page, ".SH SYNOPSIS\n.B highlander\n\\fICOMMAND\\fR [\\fIFLAGS\\fR] [\\fIARGUMENTS\\fR]\n")
	fmt.Fprintf(&page, ".SH DESCRIPTION\n%s.SH COMMANDS\n", formatDescription(program.Description))
	writeCommands(&page, program.Name, program.VisibleCommands())
	page.WriteString(".SH EXIT STATUS\n0 on success, 1 on failure, 2 for an invalid command line.\n")
	return page.String()
}

func writeCommands(page *strings.Builder, parent string, commands []*cli.Command) {
	for _, c := range commands {
		name := parent + " " + c.Name
		usage := c.Usage
		if len(c.Aliases) > 0 {
			usage += " (also: " + strings.Join(c.Aliases, ", ") + ")"
		}
		fmt.Fprintf(page, ".SS %s\n%s\n%s", escapeRoff(usageLine(name, c)), escapeRoff(usage), formatDescription(c.Description))
		for _, flag := range c.Flags {
			names, value, usage := describeFlag(flag)
			fmt.Fprintf(page, ".TP\n\\fB%s \\fI%s\\fR\n%s\n", escapeRoff(names), value, escapeRoff(usage))
		}
		writeCommands(page, name, c.VisibleCommands())
	}
}

// formatDescription returns the description of a command in roff. A line with two spaces in a row is an example, and is not wrapped.
func formatDescription(description string) string {
	var text strings.Builder
	if description != "" {
		text.WriteString(".PP\n")
	}
	for line := range strings.Lines(description) {
		line = escapeRoff(strings.TrimSuffix(line, "\n"))
		switch {
		case line == "":
			text.WriteString(".PP\n")
		case strings.Contains(line, "  "):
			fmt.Fprintf(&text, ".EX\n%s\n.EE\n", line)
		default:
			fmt.Fprintln(&text, line)
		}
	}
	return text.String()
}

func escapeRoff(text string) string {
	return strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`).Replace(text)
}
