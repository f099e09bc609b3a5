package problems

import (
	"fmt"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
)

func TestLoginsOfNodesAreCompared(t *testing.T) {
	for _, tt := range []struct {
		users []string // the hash of each node; empty for a release that reports none
		want  string
	}{
		{[]string{"ab", "ab", "ab"}, ""},
		{[]string{"ab", "", "ab"}, ""},
		{[]string{"ab", "ab", "a"}, "n3 has different logins from n1 and n2: basic_auth_users"},
		{[]string{"a", "ab", "ab"}, "n1 has different logins from n2 and n3: basic_auth_users"},
		{[]string{"ab", "", "a"}, "n1 has different logins from n3: basic_auth_users"},
		{[]string{"ab", "a", "ab", "a", "ab"}, "n2 and n4 have different logins from n1, n3 and n5: basic_auth_users"},
		{[]string{"ab", "a", "b"}, "n1, n2 and n3 have different logins: basic_auth_users"},
	} {
		l := &Observation{Reports: map[string]NodeReport{}}
		for i, hash := range tt.users {
			var report NodeReport
			if hash != "" {
				report.Logins = map[string]string{"basic_auth_users": hash, "client_auth_type": "same"}
			}
			l.Reports[fmt.Sprint("n", i+1)] = report
		}
		l.Reports["n1"].Logins["client_ca_file"] = "the others cannot read theirs"
		var texts []string
		findLoginsDiffer(l, func(p api.Problem) { texts = append(texts, p.Text) })
		expect.Equal(t, fmt.Sprint(tt.users), strings.Join(texts, "\n"), tt.want)
	}
}
