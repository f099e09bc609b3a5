package site

import (
	"encoding/json"
	"os"
	"time"
)

// checkVerify runs `highlander verify` on each group. The other comparisons show that the group with fills is complete,
// so any finding there is a false one. The other two lack what the current server missed, and nothing else.
func (s *site) checkVerify(whole period, faultsFrom time.Time) {
	if os.Getenv("HIGHLANDER_SITE_VMAGENT") != "" {
		return // an agent has no samples to compare
	}
	const comparison = "verify has no false finding"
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
				s.fail(comparison, "group %s: %+v", group, f)
			}
		}
	}
}
