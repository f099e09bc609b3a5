package docs

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// shownRun is a command in a page's console block, and the lines after it.
var shownRun = regexp.MustCompile("(?m)^\\$ (?:sudo )?highlander (.*)\n((?:(?:[^$`\n].*|`[^`].*)?\n)*)")

// transcript runs the commands that a page shows, in their order, and compares what they print with the page. With the flag
// -update it writes that into the page.
type transcript struct {
	t    *testing.T
	page string
	done int
	// The page's addresses and names for the test's, and the reverse.
	toTest, toPage []string
}

func newTranscript(t *testing.T, page string) *transcript {
	s := &transcript{t: t, page: page}
	t.Cleanup(func() {
		if shown := len(shownRun.FindAllString(readPage(t, page), -1)); s.done != shown && !t.Failed() && !t.Skipped() {
			t.Errorf("%s shows %d commands, of which %d have run", page, shown, s.done)
		}
	})
	return s
}

// means says what a text of the page stands for in the test.
func (s *transcript) means(onPage, inTest string) {
	s.toTest = append(s.toTest, onPage, inTest)
	s.toPage = append(s.toPage, inTest, onPage)
}

// argumentsOf returns the words of a command line of the page, as the test must run it.
func (s *transcript) argumentsOf(line string) []string {
	return strings.Fields(strings.NewReplacer(s.toTest...).Replace(line))
}

// runner runs highlander with arguments.
type runner func(args ...string) harness.Result

// run runs the page's next command once.
func (s *transcript) run(with runner) {
	s.t.Helper()
	expect.NoError(s.t, s.compare(with))
	s.done++
}

// await repeats the page's next command until it prints what the page shows.
func (s *transcript) await(with runner) {
	s.t.Helper()
	expect.Eventually(s.t, "the output that "+s.page+" shows", func() error { return s.compare(with) })
	s.done++
}

func (s *transcript) compare(with runner) error {
	page := readPage(s.t, s.page)
	at := shownRun.FindAllStringSubmatchIndex(page, -1)[s.done]
	line, shown := page[at[2]:at[3]], page[at[4]:at[5]]
	result := with(s.argumentsOf(line)...)
	got := strings.NewReplacer(s.toPage...).Replace(result.Stdout)
	if *update && result.Code == 0 {
		return os.WriteFile(repositoryPath(s.page), []byte(page[:at[4]]+got+page[at[5]:]), 0o644)
	}
	return expect.ErrorUnless(result.Code == 0 && wordsOf(got) == wordsOf(shown),
		"highlander %s exits with %d, and prints:\n%s%s\nIf that is right: go test ./test/docs -run %s -update",
		line, result.Code, got, result.Stderr, s.t.Name())
}

// figures matches what differs from run to run: a row of counts, sizes, times and empty cells.
var figures = regexp.MustCompile(`( (\(?\d\S*|-|now|ago|about|over|more than|a year\.|(second|minute|hour|day|week|month|year)s?\.?))+ `)

// wordsOf returns an output without its figures, and without the layout that depends on them.
func wordsOf(output string) string {
	return figures.ReplaceAllString(" "+strings.Join(strings.Fields(output), " ")+" ", " N ")
}
