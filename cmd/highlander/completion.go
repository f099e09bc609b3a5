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

// completeFlag is the flag with which a shell asks urfave/cli which words may come next in a command line.
const completeFlag = "--generate-bash-completion"

// The completion scripts for bash and zsh ask the program which words may come next. urfave/cli makes the script for fish.
// Senders choose the names of groups, so no script may expand a name, as `compgen -W` would.
const (
	bashCompletion = `_highlander() {
  local cur name words
  COMPREPLY=()
  read -a words <<< "${COMP_LINE:0:COMP_POINT}." # COMP_WORDS is split at colons; the dot keeps an empty last word
  cur="${words[${#words[@]}-1]%.}"
  while IFS= read -r name; do
    [[ "$name" == "$cur"* ]] || continue
    printf -v name %q "${name#"${cur%"${cur##*[:=]}"}"}" # bash replaces only the text after the last : or =
    COMPREPLY+=("$name")
  done < <("${words[0]}" __names "${words[@]:1:${#words[@]}-2}" 2>/dev/null)
  [[ ${#COMPREPLY[@]} == 0 ]] || return 0
  cur="${COMP_WORDS[COMP_CWORD]}" words=("${COMP_WORDS[@]:0:COMP_CWORD}")
  case "$cur" in --) words+=(-) ;; -*) words+=("$cur") ;; esac
  COMPREPLY=($(compgen -W "$("${words[@]}" --generate-bash-completion 2>/dev/null)" -- "$cur"))
}
complete -o bashdefault -o default -F _highlander highlander
`
	zshCompletion = `#compdef highlander
_highlander() {
  local -a asked=("${(@)words[1,CURRENT-1]}") found
  found=(${(f)"$("${asked[1]}" __names "${(@Q)asked[2,-1]}" 2>/dev/null)"})
  compadd -a found && return
  case "${words[CURRENT]}" in --) asked+=(-) ;; -*) asked+=("${words[CURRENT]}") ;; esac
  found=("${(@f)$("${asked[@]}" --generate-bash-completion 2>/dev/null)}")
  if [[ -n "$found" ]]; then _describe highlander found; else _files; fi
}
if [[ "${funcstack[1]}" == _highlander ]]; then _highlander; else compdef _highlander highlander; fi
`
	fishNames = `function __fish_highlander_names
    set -l words (commandline -opc)
    $words[1] __names $words[2..-1] 2>/dev/null
end
complete -c highlander -a '(__fish_highlander_names)'
complete -c highlander -l destination -l group -x -a '(__fish_highlander_names)'
`
)

func completionCommand(p *program) *cli.Command {
	return &cli.Command{
		Name: "completion", ArgsUsage: "SHELL", Usage: "print a completion script for bash, zsh or fish",
		Description: "bash:  highlander completion bash > /etc/bash_completion.d/highlander\n" +
			"zsh:   highlander completion zsh > \"${fpath[1]}/_highlander\"\n" +
			"fish:  highlander completion fish > ~/.config/fish/completions/highlander.fish",
		Action: p.action(func(c *invocation) (err error) {
			text := ""
			switch shell := c.Args().First(); shell {
			case "bash":
				text = bashCompletion
			case "zsh":
				text = zshCompletion
			case "fish":
				text, err = c.App.ToFishCompletion()
				text += fishNames
			default:
				return usageErrorf(c.Context, "SHELL: expected bash, zsh or fish, got %q", shell)
			}
			if err != nil {
				return err
			}
			_, err = fmt.Fprint(c.out, text)
			return err
		}),
	}
}

const (
	// namesCommand asks which names may follow the rest of the command line. It is separate from completeFlag, because
	// a shell must not expand names.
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
