package problems

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
)

// destinationFlag returns the flag that names a destination in a command. It is empty if there is only one.
func (l *Observation) destinationFlag(name string) string {
	if len(l.Registered) <= 1 {
		return ""
	}
	return " --destination=" + humanize.ShellWord(name)
}

// verifyCommand returns the command line with which an operator verifies a destination.
func (l *Observation) verifyCommand(destination string) string {
	return "highlander verify" + l.destinationFlag(destination)
}

// findVerifyFindings reports destinations with open findings, and gives the command that repeats the check of the
// newest one. It does so only if verify is scheduled with verify.every, because nobody reads the output of those runs.
// Any other run was started by an operator or an external timer, which has received the result itself.
func findVerifyFindings(l *Observation, report func(api.Problem)) {
	for _, v := range l.Verifications {
		if v.EverySeconds == 0 || len(v.OpenFindings) == 0 {
			continue
		}
		last := v.OpenFindings[len(v.OpenFindings)-1]
		command := fmt.Sprintf("%s --since %s --until %s", l.verifyCommand(v.Destination), last.From.Format(time.RFC3339),
			last.To.Add(time.Second).Format(time.RFC3339))
		for _, flag := range last.Flags {
			name, selector, _ := strings.Cut(flag, "=")
			command += " " + name + " " + humanize.ShellWord(selector)
		}
		p := api.Problem{
			Subject: v.Destination, Text: fmt.Sprintf("The samples at %s differ from the samples on the Prometheus servers", v.Destination),
			Detail: fmt.Sprintf("Open: %s, starting at %s UTC.", humanize.Count(len(v.OpenFindings), "finding"), v.Findings.From.Format(time.DateTime)),
			Action: fmt.Sprintf("For the newest finding and its remedy, run on a node: `%s`", command),
		}
		p.Action += ". If you do not need those samples: `highlander gap acknowledge --findings" + l.destinationFlag(v.Destination) + "`"
		report(p)
	}
}

// findVerifyOverdue reports destinations for which no scheduled verify run has finished in twice verify.every.
func findVerifyOverdue(l *Observation, report func(api.Problem)) {
	for _, v := range l.Verifications {
		if !v.IsOverdue {
			continue
		}
		report(api.Problem{
			Subject: v.Destination, Detail: v.LastText(), Cause: causeOf("overdue"), ActionPerSubject: true,
			Text:   fmt.Sprintf("No verify run for %s has finished in %s", v.Destination, humanize.Seconds(2*v.EverySeconds)),
			Action: fmt.Sprintf("To see why, run on %s: `%s`", l.Self, l.verifyCommand(v.Destination)),
		})
	}
}

// findGapGivenUp reports one problem for all gaps that the cluster has stopped trying to refill. They now need an
// operator. The details describe the last such gap.
func findGapGivenUp(l *Observation, report func(api.Problem)) {
	gaps := slices.DeleteFunc(slices.Clone(l.Gaps.Gaps), func(g api.Gap) bool { return !g.IsGivenUp() })
	if len(gaps) == 0 {
		return
	}
	last := &gaps[len(gaps)-1]
	report(api.Problem{
		Text: fmt.Sprintf("The cluster cannot refill %s automatically", humanize.Count(len(gaps), "gap")), Detail: last.RefillText(),
		Action: fmt.Sprintf("Run `%s` for the full report. If you do not need those samples: `highlander gap acknowledge %d`",
			last.RefillCommand()+l.destinationFlag(last.Refill.Destination), last.ID),
	})
}
