package humanize_test

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/test/expect"
)

// Whatever a name is, a sentence has exactly its command, and a real shell gives the name back.
func TestCommandsCanBePasted(t *testing.T) {
	for _, name := range []string{
		"a", "a  b", "it's", "a`b", "`highlander status`", `a"b`, `a\`, "$HOME *", "-rf", "-a\u00a0%s'`", "é",
	} {
		command := "`highlander " + humanize.Arguments(name) + "`"
		spans := humanize.Spans.FindAllString("The node's source "+humanize.Name(name)+": "+command+", or not", -1)
		spans = slices.DeleteFunc(spans, func(span string) bool { return span[0] != '`' })
		expect.Equal(t, "commands", strings.Join(spans, "|"), command)

		want := "[" + name + "]"
		if name[0] == '-' {
			want = "[--]" + want
		}
		got := expect.Value(exec.Command("sh", "-c", "printf '[%s]' "+humanize.Arguments(name)).Output())
		expect.Equal(t, "words", string(got), want)
	}
}
