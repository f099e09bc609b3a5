package main

import (
	"os"
	"regexp"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

func TestHelpExplainsEveryReasonOfASwitchover(t *testing.T) {
	rule := string(expect.Value(os.ReadFile("../../fsm/switchover_rule.go")))
	reasons := []string{"    clock "}
	for _, found := range regexp.MustCompile(`Reason\w+ += "(\w+)"`).FindAllStringSubmatch(rule, -1) {
		reasons = append(reasons, "    "+found[1]+" ")
	}
	expect.Equal(t, "the constants are found", len(reasons) > 8, true)
	newTestProgram().check(t, "source history --help", exitDone, reasons...)
}

func TestWideSourceListOfAHealthyPair(t *testing.T) {
	doc := sampleDocument()
	doc.Groups[0].Sources[1].Coverage = 1.03
	a := newFakeAdmin(t)
	a.answers["GET /v1/status"] = doc
	a.check(t, "source list --wide", exitDone, "SAMPLE RATE", "about the same as a", "SAMPLES LET THROUGH")
	doc.Groups[0].Sources[1].Coverage = 0.6
	a.check(t, "source list --wide", exitDone, "40% lower than a")
}
