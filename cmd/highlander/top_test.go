package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/relabel"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
)

func TestDropRuleDropsOnlyItsLine(t *testing.T) {
	for _, job := range []string{"kubelet", "", "a.b|c", "it's \"x\": #1\n\\ä\x1b"} {
		status, rule, errOut := newFakeAdmin(t).do("top", "--job="+job, "--metric", "m", "--drop-rule")
		expect.Equal(t, "status; "+errOut, status, exitDone)
		c, _, err := config.Parse([]byte("remote_write:\n- url: http://lts/write\n  " + strings.ReplaceAll(rule, "\n", "\n  ")))
		expect.NoError(t, err)
		isKept := func(job, metric string) bool {
			series := labels.NewBuilder(labels.FromStrings("__name__", metric, "job", job))
			return relabel.ProcessBuilder(series, c.RemoteWrite[0].WriteRelabelConfigs...)
		}
		expect.Equal(t, rule, [3]bool{isKept(job, "m"), isKept(job, "m2"), isKept("axb", "m")}, [3]bool{false, true, true})
	}
}

func TestTopRefusesBadFlags(t *testing.T) {
	a := newFakeAdmin(t)
	a.check(t, "top --drop-rule", exitUsage, "expected --job or --metric")
	a.check(t, "top --drop-rule --job node --group prod", exitUsage, "a rule sees only labels")
	a.check(t, "top --sort size", exitUsage, "expected bytes, series or new")
	a.check(t, "top --limit 0", exitUsage, "from 1 to 1000")
	expect.Equal(t, "requests", len(a.asked), 0)
}

// CLI-4: JSON escapes only the first 32 control characters by itself.
func TestJSONHasNoRawControlCharacters(t *testing.T) {
	const hostile = "\x7f\u009b2J\u202e\U000e0041ü"
	a := newFakeAdmin(t)
	a.answers["GET /v1/top"] = api.Top{Jobs: []api.TopLine{{Name: hostile}}}
	_, out, _ := a.do("top", "-o", "json")
	var top api.Top
	expect.NoError(t, json.Unmarshal([]byte(out), &top))
	expect.Equal(t, "name after decoding", top.Jobs[0].Name, hostile)
	expect.Equal(t, "escapes in "+out, strings.Contains(out, `"\u007f\u009b2J\u202e\udb40\udc41ü"`), true)
}
