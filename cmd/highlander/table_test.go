package main

import (
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
)

func TestStatusOfKubePrometheusFitsTheTerminal(t *testing.T) {
	const server = "prometheus-kube-prometheus-stack-prometheus-"
	doc := sampleDocument()
	doc.Groups = []api.GroupStatus{{
		Name: "monitoring/kube-prometheus-stack-prometheus", Current: server + "0", Since: testNow.Add(-time.Hour), NewestSampleAt: testNow,
		Sources: []api.SourceStatus{{Name: server + "0", State: "current"}, {Name: server + "1", State: "standby"}},
	}}
	a := newFakeAdmin(t)
	a.answers["GET /v1/status"] = doc
	for columns, want := range map[int][]string{
		200: {"monitoring/kube-prometheus-stack-prometheus", server + "1 standby"},
		80:  {"monito", "heus-0 ", "heus-1 standby"},
		60:  {"heus-0 ", "more column"},
	} {
		p := newTestProgram()
		p.columns = columns
		p.check(t, "status --storage.path "+a.dir, exitDone, want...)
		for line := range strings.SplitSeq(p.out.String(), "\n") {
			if utf8.RuneCountInString(line) > columns {
				t.Errorf("wider than %d columns: %s", columns, line)
			}
		}
	}
}

func TestNamesThatWouldLookTheSameStayWhole(t *testing.T) {
	shortened := shortenNames([]column{{"GROUP", "monitoring-eu-prometheus", "monitoring-us-prometheus", "another-name-altogether"}}, 11)
	expect.Equal(t, "names", strings.Join(shortened[0], " "), "GROUP monitoring-eu-prometheus monitoring-us-prometheus anoth…ether")
}
