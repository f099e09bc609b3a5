package docs

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// listPages returns README.md and all pages below docs.
func listPages(t *testing.T) []string {
	t.Helper()
	list := []string{"README.md"}
	err := filepath.WalkDir(repositoryPath("docs"), func(file string, _ os.DirEntry, err error) error {
		if filepath.Ext(file) == ".md" {
			name, _ := filepath.Rel(harness.Root(), file)
			list = append(list, filepath.ToSlash(name))
		}
		return err
	})
	if err != nil || len(list) < 10 {
		t.Fatalf("%q, %v", list, err)
	}
	return list
}

var (
	blocks  = regexp.MustCompile("(?ms)^ *```([a-z]+)\n(.*?)^ *```$")
	inline  = regexp.MustCompile("`([^`\n]+)`")
	comment = regexp.MustCompile(`\s#.*`)
	command = regexp.MustCompile(`(?:^|&& |bin/|sudo )highlander ([a-z][^&]*)`)
)

// block is a code block of a page.
type block struct{ page, language, text string }

func blocksOf(t *testing.T, page string) (list []block) {
	for _, found := range blocks.FindAllStringSubmatch(readPage(t, page), -1) {
		text := found[2]
		if indent := text[:len(text)-len(strings.TrimLeft(text, " "))]; indent != "" { // a block within a list is indented
			text = strings.ReplaceAll("\n"+text, "\n"+indent, "\n")[1:]
		}
		list = append(list, block{page, found[1], text})
	}
	return list
}

// Every highlander command in the documentation exists, with all flags that a page shows.
func TestCommandsOnPagesExist(t *testing.T) {
	help := map[string]string{}
	ask := func(words []string) string {
		t.Helper()
		key := strings.Join(words, " ")
		if help[key] == "" {
			got := harness.Run(t, slices.Concat(words, []string{"--help"})...)
			if got.Code != 0 {
				t.Errorf("highlander %s --help: %+v", key, got)
			}
			help[key] = got.Stdout + got.Stderr
		}
		return help[key]
	}
	check := func(page, line string) {
		t.Helper()
		words := strings.Fields(line)
		text, path := ask(words[:1]), words[:1]
		if _, commands, more := strings.Cut(text, "\nCommands:\n"); more && len(words) > 1 && !strings.HasPrefix(words[1], "-") {
			if !regexp.MustCompile(`(?m)^ +` + regexp.QuoteMeta(words[1]) + `\b`).MatchString(commands) {
				t.Errorf("%s: highlander %s: there is no such command", page, line)
				return
			}
			path = words[:2]
			text = ask(path)
		}
		for _, word := range words[len(path):] {
			name, _, _ := strings.Cut(word, "=")
			if strings.HasPrefix(name, "--") && !strings.Contains(text, name) {
				t.Errorf("%s: highlander %s: there is no flag %s", page, line, name)
			}
		}
	}
	seen := 0
	for _, page := range listPages(t) {
		var lines []string
		for _, b := range blocksOf(t, page) {
			if b.language == "sh" {
				lines = append(lines, strings.Split(b.text, "\n")...)
			}
		}
		for _, found := range inline.FindAllStringSubmatch(blocks.ReplaceAllString(readPage(t, page), ""), -1) {
			lines = append(lines, found[1])
		}
		for _, line := range lines {
			for _, found := range command.FindAllStringSubmatch(comment.ReplaceAllString(line, ""), -1) {
				check(page, strings.TrimRight(found[1], `'"`)) // the quote ends a command for ssh
				seen++
			}
		}
	}
	if seen < 50 {
		t.Errorf("the pages show %d commands, want more: are they found?", seen)
	}
}

var (
	headings = regexp.MustCompile(`(?m)^#+ (.*)$`)
	unlinked = regexp.MustCompile(`[^a-z0-9 _-]`)
)

// anchorsOf returns the anchors of a page's headings: the part of a link after #.
func anchorsOf(page string) map[string]bool {
	all := map[string]bool{"": true}
	for _, heading := range headings.FindAllStringSubmatch(blocks.ReplaceAllString(page, ""), -1) {
		all[strings.ReplaceAll(unlinked.ReplaceAllString(strings.ToLower(heading[1]), ""), " ", "-")] = true
	}
	for _, anchor := range htmlAnchors.FindAllStringSubmatch(page, -1) {
		all[anchor[1]] = true
	}
	return all
}

// htmlAnchors keep links to a renamed heading working.
var htmlAnchors = regexp.MustCompile(`<a id="([^"]+)"></a>`)

var runbookLinks = regexp.MustCompile(`runbook\.md#([a-z0-9-]+)`)

// The runbook has a heading for each kind of problem, and for each alert that links to it.
func TestRunbookExplainsEveryProblem(t *testing.T) {
	t.Parallel()
	has := anchorsOf(readPage(t, "docs/runbook.md"))
	kinds := 0
	node := harness.NewNode(t, "n1", harness.DestinationAt("lts", "http://"+harness.Address(harness.FreePort())))
	node.Start().WaitUp()
	expect.Eventually(t, "the metric of problems", func() error {
		all, err := node.Metrics()
		for _, m := range all {
			if kind := m.Labels["kind"]; m.Name == "highlander_problem" {
				kinds++
				if !has[strings.ReplaceAll(kind, "_", "-")] {
					t.Errorf("the runbook has nothing about %s", kind)
				}
			}
		}
		return errors.Join(err, expect.ErrorUnless(kinds > 0, "none yet"))
	})
	for _, found := range runbookLinks.FindAllStringSubmatch(readPage(t, "docs/alerts.yml"), -1) {
		if !has[found[1]] {
			t.Errorf("docs/alerts.yml leads to #%s of the runbook, which is not there", found[1])
		}
	}
}
