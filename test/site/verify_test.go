package site

import (
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"regexp"
	"time"

	"github.com/highlander-io/highlander/test/harness"
)

// checkVerify runs `highlander verify` on each group. The group with fills must have no finding: either that is false,
// or the fills have left a hole so small that the other comparisons allow it. The raw samples in the failure tell which.
// The other two groups lack what the current server missed, and nothing else.
func (s *site) checkVerify(whole period, faultsFrom time.Time) {
	if os.Getenv("HIGHLANDER_SITE_VMAGENT") != "" {
		return // an agent has no samples to compare
	}
	const comparison = "verify finds nothing unexpected"
	for _, group := range groups {
		result := s.Nodes[0].Command("verify", "--prometheus", s.a.web, "--prometheus", s.b.web, "--query-url", s.storage.Web,
			"--remote-write", group, "--since", whole.from.Format(time.RFC3339), "--until", whole.until.Format(time.RFC3339), "-o", "json")
		s.T.Logf("verify of %s: %s", group, result.Stdout)
		var report struct {
			Groups []struct {
				Findings []struct {
					Kind, Example string
					From          time.Time
				}
			}
		}
		if err := json.Unmarshal([]byte(result.Stdout), &report); err != nil || len(report.Groups) != 1 {
			s.fail(comparison, "group %s: %+v", group, result)
			continue
		}
		findings := report.Groups[0].Findings
		if group != withFills && len(findings) == 0 {
			s.fail("verify finds the holes", "none in group %s", group)
		}
		for _, f := range findings {
			if group == withFills || f.Kind != "missing" || f.From.Before(faultsFrom) {
				s.fail(comparison, "group %s: %+v%s", group, f, s.rawSamples(f.Example, f.From))
			}
		}
	}
}

// addedOnTheWay matches the labels that a stored series has, and a server's own does not.
var addedOnTheWay = regexp.MustCompile(`, (prometheus|route)="[^"]*"`)

// rawSamples returns what each server and the storage have of a stored series, within a minute of a time.
func (s *site) rawSamples(stored string, near time.Time) (text string) {
	own := addedOnTheWay.ReplaceAllString(stored, "")
	for _, of := range []struct{ name, address, selector string }{
		{s.a.name, s.a.database, own}, {s.b.name, s.b.database, own}, {"storage", s.storage.Web, stored},
	} {
		query := url.QueryEscape(of.selector + "[2m]")
		response, err := harness.Get(fmt.Sprintf("http://%s/api/v1/query?time=%d&query=%s", of.address, near.Add(time.Minute).Unix(), query))
		if err != nil {
			response = err.Error()
		}
		text += fmt.Sprintf("\n%s: %s", of.name, response)
	}
	return text
}
