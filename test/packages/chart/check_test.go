package chart

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

func checkOf(t *testing.T, o objects) core.PodTemplateSpec {
	t.Helper()
	return decode[batch.Job](t, o, "Job highlander-check").Spec.Template
}

// runCheck runs the containers of the check as processes, with a temporary directory in the place of /etc.
func runCheck(t *testing.T, o objects) error {
	etc := t.TempDir()
	config := decode[core.ConfigMap](t, o, "ConfigMap highlander-check").Data["highlander.yml"]
	expect.NoError(t, os.Mkdir(filepath.Join(etc, "highlander"), 0o700), os.Mkdir(filepath.Join(etc, "highlander-tls"), 0o700))
	expect.NoError(t, os.WriteFile(filepath.Join(etc, "highlander", "highlander.yml"), []byte(config), 0o600))
	here := strings.NewReplacer("/etc/", etc+"/", "$(HIGHLANDER_NODE_ID)", "highlander-0")
	pod := checkOf(t, o).Spec
	for _, container := range append(pod.InitContainers, pod.Containers...) {
		cmd := exec.Command(harness.Binary(t))
		for _, arg := range container.Command[1:] {
			cmd.Args = append(cmd.Args, here.Replace(arg))
		}
		cmd.Env = []string{"HIGHLANDER_STORAGE_PATH=/data"} // as in the image
		for _, variable := range container.Env {
			cmd.Env = append(cmd.Env, variable.Name+"="+here.Replace(variable.Value))
		}
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
	}
	return nil
}

func TestCheckJudgesTheFileAsANodeWould(t *testing.T) {
	const withVariable = `config: "remote_write: [{name: lts, url: '${URL}'}]"` + "\n"
	const url = "extraEnv: [{name: URL, value: 'http://127.0.0.1:8428/api/v1/write'}]\n"
	for values, complaint := range map[string]string{
		``:                           "",
		`replicas: 1`:                "",
		`config: "remote_wirte: []"`: "remote_wirte",
		`config: "storage: {max: 1"`: "highlander.yml",
		withVariable + url:           "url",
		withVariable + url + `extraArgs: [--config.expand-env, --log.level, debug]`:              "",
		`extraArgs: [--storage.when-full, drop_newest]`:                                          "drop_newest",
		`extraArgs: ["--remote-write.url=http://127.0.0.1/w?a=b", --storage.when-full=reject]`:   "",
		`config: "remote_write: [{name: a, url: 'http://127.0.0.1/w', bearer_token_file: /no}]"`: "/no",
	} {
		err := runCheck(t, render(t, values, nil))
		if complaint == "" {
			expect.NoError(t, err)
		} else {
			checkContains(t, fmt.Sprint(err), complaint)
		}
	}
}

func TestCheckRunsFirstAndIsNoNode(t *testing.T) {
	o := render(t, "podLabels: {team: metrics}", nil)
	hooks := decode[batch.Job](t, o, "Job highlander-check").Annotations["helm.sh/hook"]
	expect.Equal(t, "hooks", hooks, "pre-install,pre-upgrade")
	pod, nodes := checkOf(t, o), nodesOf(t, o)
	expect.Equal(t, "image", pod.Spec.Containers[0].Image, nodes.Template.Spec.Containers[0].Image)
	expect.Equal(t, "label", pod.Labels["team"], "metrics")
	expect.Equal(t, "selected as a node", labels.SelectorFromSet(nodes.Selector.MatchLabels).Matches(labels.Set(pod.Labels)), false)
	expect.Equal(t, "turned off", render(t, "check: {enabled: false}", nil)["Job highlander-check"], "")
}
