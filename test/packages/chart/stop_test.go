package chart

import (
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

// The wait is bounded, and Kubernetes ignores a failed hook, so a broken pod can always be replaced.
func TestPodWaitsForTheOtherNodesBeforeItStops(t *testing.T) {
	for values, want := range map[string]struct {
		hook  string
		grace int64
	}{
		"":                      {"/highlander cluster ok-to-stop --wait=120s", 150},
		"stopWaitSeconds: null": {"/highlander cluster ok-to-stop --wait=120s", 150},
		"stopWaitSeconds: 600":  {"/highlander cluster ok-to-stop --wait=600s", 630},
		"stopWaitSeconds: 0":    {"", 30},
		"replicas: 1":           {"", 30},
	} {
		pod, hook := nodesOf(t, render(t, values, nil)).Template.Spec, ""
		if lifecycle := pod.Containers[0].Lifecycle; lifecycle != nil {
			hook = strings.Join(lifecycle.PreStop.Exec.Command, " ")
			grace := pod.Containers[0].LivenessProbe.TerminationGracePeriodSeconds
			expect.Equal(t, "a hung node is killed early with "+values, grace != nil && *grace == 10, true)
		}
		expect.Equal(t, "hook with "+values, hook, want.hook)
		expect.Equal(t, "grace period with "+values, *pod.TerminationGracePeriodSeconds, want.grace)
		expect.Equal(t, "readiness", pod.Containers[0].ReadinessProbe.HTTPGet.Path, "/-/ready")
	}
}
