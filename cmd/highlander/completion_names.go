package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/highlander-io/highlander/api"
)

const (
	// namesCommand asks which names may follow the rest of the command line. It is separate from completeFlag, because
	// the bash script of release 1.11.0 expands the answer to that flag.
	namesCommand = "__names"
	// namesTimeout is how long a shell waits for a node that does not respond.
	namesTimeout = time.Second
)

// completeNames prints the destinations, groups or nodes that may follow words, one per line. It asks the node that
// words select, and prints nothing after an error.
func (p *program) completeNames(app *cli.App, words []string) {
	kind := ""
	if last := len(words) - 1; last >= 0 && (words[last] == "--destination" || words[last] == "--group") {
		kind = strings.TrimPrefix(words[last], "--")
		words = words[:last]
	}
	line, _ := parseCommandLine(app, words) // the line is incomplete, so arguments may be missing
	if line == nil || line.help {
		return
	}
	if collectFlags(line.command)[kind] == nil {
		kind = kindOfNextArgument(line)
	}
	if kind == "" {
		return
	}
	line.command.Action = p.action(func(c *invocation) error {
		doc, err := c.readStatus()
		for _, name := range namesOfKind(&doc, kind) {
			if name == printable(name) && !strings.HasPrefix(name, "-") { // which would be read as a flag
				fmt.Fprintln(c.out, name)
			}
		}
		return err
	})
	ctx, cancel := context.WithTimeout(context.Background(), namesTimeout)
	defer cancel()
	_ = app.RunContext(ctx, line.reorderForLibrary())
}

// kindOfNextArgument returns what the next argument names: a destination, a group, a node, or "" for anything else.
func kindOfNextArgument(line *commandLine) string {
	first, _, _ := strings.Cut(line.command.ArgsUsage, " ")
	switch {
	case len(line.args) > 0 && first != "NAME...":
		return ""
	case first == "GROUP":
		return "group"
	case strings.HasPrefix(first, "NAME") && strings.HasPrefix(line.name, "highlander destination "):
		return "destination"
	case first == "[NAME]", first == "NAME|UUID":
		return "node"
	}
	return ""
}

func namesOfKind(doc *api.Document, kind string) (names []string) {
	switch kind {
	case "destination":
		for i := range doc.Destinations {
			names = append(names, doc.Destinations[i].Name)
		}
	case "group":
		for i := range doc.Groups {
			names = append(names, doc.Groups[i].Name)
		}
	case "node":
		for i := range doc.Cluster.Nodes {
			names = append(names, doc.Cluster.Nodes[i].ID)
		}
	}
	slices.Sort(names)
	return slices.Compact(names) // several tenants can have a group of the same name
}
