package server

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/test/expect"
)

func TestFormerRulesSurviveRestarts(t *testing.T) {
	dir := t.TempDir()
	startWith := func(text string) (handovers []egress.Handover) {
		file := filepath.Join(dir, "highlander.yml")
		expect.NoError(t, os.WriteFile(file, []byte("remote_write:\n"+text), 0o600))
		c, _, err := config.Load(file, nil)
		expect.NoError(t, err)
		expect.NoError(t, readFormerRules(dir, slog.New(slog.DiscardHandler)).load(&c, func(list []egress.Destination) error {
			handovers = list[0].Handovers
			return nil
		}))
		return handovers
	}
	entry := func(name, rule string) string {
		return "- {name: " + name + ", url: 'http://storage/push', write_relabel_configs: [{source_labels: [team], " + rule + "}]}\n"
	}
	expect.Equal(t, "handovers at first", len(startWith(entry("rest", "action: drop, regex: ''"))), 0)
	for range 2 {
		found := startWith(entry("rest", "action: drop, regex: '|shop'") + entry("shop", "action: keep, regex: shop"))
		expect.Equal(t, "handovers", len(found), 1)
		expect.Equal(t, "the former regex", found[0].Former[0].Regex.String(), "")
	}
}
