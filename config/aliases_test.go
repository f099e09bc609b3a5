package config_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
)

// nested returns a value that contains first 10^12 times. format puts a list of ten values into the next level.
func nested(first, format string) string {
	value := "&a0 " + first
	for level := range 12 {
		tenTimes := value + strings.Repeat(fmt.Sprintf(", *a%d", level), 9)
		value = fmt.Sprintf("&a%d "+format, level+1, tenTimes)
	}
	return value
}

func TestAliasesThatMultiplyAreRefused(t *testing.T) {
	const limit = "line 1: expected aliases (*) and merge keys (<<) to repeat at most 200000 keys and values"
	merges := nested("{}", "{<<: [%s]}")
	longRules := "&r {regex: " + strings.Repeat("a", 100_000) + "}" + strings.Repeat(", *r", 1000)
	for name, text := range map[string]string{
		"a section":           "node: " + merges,
		"a library's section": destination("tls_config: " + merges),
		"a map":               destination("headers: " + merges),
		"lists":               "cluster: {join: " + nested("x", "[%s]") + "}",
		"a long text":         destination("write_relabel_configs: [" + longRules + "]"),
	} {
		t.Run(name, func(t *testing.T) {
			_, _, err := config.Parse([]byte(text))
			expect.Error(t, err, nil, limit)
		})
	}
	_, err := config.ParseWebFile([]byte("basic_auth_users: " + merges))
	expect.Error(t, err, nil, limit)
	_, err = config.LoadStoragePath(write(t, filepath.Join(t.TempDir(), "h.yml"), "node: "+merges), nil)
	expect.Error(t, err, nil, "h.yml:1: expected aliases")
}

func TestManyDestinationsShareAnAnchor(t *testing.T) {
	const rule = "      - {action: drop, source_labels: [__name__, job], regex: 'go_.*;node'}\n"
	text := "remote_write:\n  - &shared\n    name: d0\n    url: http://d0.example/w\n    write_relabel_configs:\n" +
		strings.Repeat(rule, 500)
	for i := 1; i < 30; i++ {
		text += fmt.Sprintf("  - {<<: *shared, name: d%d, url: 'http://d%[1]d.example/w'}\n", i)
	}
	c := validConfig(t, text)
	expect.Equal(t, "destinations", len(c.RemoteWrite), 30)
	expect.Equal(t, "rules of the last one", len(c.RemoteWrite[29].WriteRelabelConfigs), 500)
}

func TestErrorInAMergedMappingIsReportedOnce(t *testing.T) {
	_, _, err := config.Parse([]byte("node: {<<: [&a {idd: x}, *a, *a]}"))
	expect.Equal(t, "error", fmt.Sprint(err), `line 1: unknown key "node.idd"; did you mean "id"?`)
}
