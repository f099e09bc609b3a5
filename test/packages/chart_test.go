package packages

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	monitoring "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	"sigs.k8s.io/yaml"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

const destinationOnly = "remote_write: [{name: lts, url: 'http://victoria-metrics:8428/api/v1/write'}]\n"

func writeText(t testing.TB, name, text string) string {
	file := filepath.Join(t.TempDir(), name)
	expect.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

// runHelm renders the release's chart. It reaches no Kubernetes but one that the arguments name.
func runHelm(t testing.TB, config string, args ...string) (rendered string, err error) {
	cmd := exec.Command(filepath.Join(harness.Root(), "bin", "helm"), append([]string{
		"template", "highlander", releaseFile(first, "highlander-%s.tgz"), "--namespace=monitoring",
		"--set=image.repository=registry.example/highlander", "--set-file=config=" + writeText(t, "highlander.yml", config),
	}, args...)...)
	var complaints bytes.Buffer
	cmd.Env, cmd.Stderr = []string{"HOME=" + t.TempDir()}, &complaints
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%w: %s", err, &complaints)
	}
	return string(out), nil
}

// chart has the objects that Helm renders, by kind and name.
type chart map[string]string

func renderChart(t testing.TB, config string, args ...string) chart {
	t.Helper()
	rendered, err := runHelm(t, config, args...)
	expect.NoError(t, err)
	c := chart{}
	for text := range strings.SplitSeq(rendered, "\n---\n") {
		var head struct {
			Kind     string
			Metadata struct{ Name string }
		}
		expect.NoError(t, yaml.Unmarshal([]byte(text), &head))
		c[head.Kind+" "+head.Metadata.Name] = text
	}
	return c
}

// decodeObject decodes an object into the Go type of its API. An unknown field fails the test.
func decodeObject[T any](t testing.TB, c chart, id string) (object T) {
	t.Helper()
	if err := yaml.UnmarshalStrict([]byte(c[id]), &object); err != nil || c[id] == "" {
		t.Fatalf("%s: %v\n%s", id, err, c[id])
	}
	return object
}

const withOperator = "--api-versions=monitoring.coreos.com/v1"

func (c chart) manifests(t testing.TB) *manifests {
	t.Helper()
	return &manifests{
		set:    decodeObject[apps.StatefulSet](t, c, "StatefulSet highlander"),
		config: decodeObject[core.ConfigMap](t, c, "ConfigMap highlander"),
		budget: decodeObject[policy.PodDisruptionBudget](t, c, "PodDisruptionBudget highlander"),
		scrape: decodeObject[monitoring.PodMonitor](t, c, "PodMonitor highlander"),
		nodes:  decodeObject[core.Service](t, c, "Service highlander-nodes"),
		web:    decodeObject[core.Service](t, c, "Service highlander"),
		secret: decodeObject[core.Secret](t, c, "Secret highlander-tls"),
	}
}

func readSource(name string) string {
	return string(expect.Value(os.ReadFile(filepath.Join(harness.Root(), name))))
}

// The chart renders what scripts/kubernetes has. It sets by variables what the file sets there, and Helm and kustomize have
// their own ways to tell releases apart and to restart the pods.
func TestChartEqualsTheManifests(t *testing.T) {
	harness.OnlyForRelease(t)
	file, want := readSource("scripts/kubernetes/highlander.yml"), renderManifests(t)
	// Only the chart has a preStop hook, which package chart tests.
	got := renderChart(t, file, withOperator, "--set=stopWaitSeconds=0").manifests(t)
	checkSelectors(t, got)
	expect.Equal(t, "highlander.yml", got.config.Data["highlander.yml"], file)

	var config struct {
		Cluster struct {
			Bind string `json:"bind_address"`
			Join []string
			TLS  map[string]string
		}
	}
	expect.NoError(t, yaml.Unmarshal([]byte(file), &config))
	container := &want.set.Spec.Template.Spec.Containers[0]
	container.Env = append(container.Env, core.EnvVar{Name: "HIGHLANDER_CLUSTER_BIND_ADDRESS", Value: config.Cluster.Bind},
		core.EnvVar{Name: "HIGHLANDER_CLUSTER_JOIN", Value: strings.Join(config.Cluster.Join, ",")})
	for _, key := range []string{"ca_file", "cert_file", "key_file"} {
		container.Env = append(container.Env, core.EnvVar{Name: "HIGHLANDER_CLUSTER_TLS_" + strings.ToUpper(key), Value: config.Cluster.TLS[key]})
	}
	got.set.Spec.Template.Annotations = nil
	// The chart has the longer grace period only if cluster.election_timeout is set, so that an upgrade restarts no pod.
	want.set.Spec.Template.Spec.TerminationGracePeriodSeconds = new(int64(30))
	plain := strings.NewReplacer(`"app.kubernetes.io/instance":"highlander",`, "", `,"scheme":"HTTP"`, "", want.config.Name, "highlander")
	specs := func(m *manifests) string {
		return plain.Replace(fmt.Sprintf("%s\n%s\n%s\n%s\n%s", toJSON(m.set.Spec), toJSON(m.web.Spec), toJSON(m.nodes.Spec),
			toJSON(m.budget.Spec), toJSON(m.scrape.Spec)))
	}
	expect.Equal(t, "specs", specs(got), specs(want))
}

func toJSON[T any](value T) []byte { return expect.Value(json.Marshal(value)) }

// The pods run with a file that names only the destination, and with the certificate that the chart has made.
func TestPodsOfTheChartFormACluster(t *testing.T) {
	harness.OnlyForRelease(t)
	for _, replicas := range []string{"3", "1"} {
		t.Run(replicas, func(t *testing.T) {
			checkPods(t, renderChart(t, destinationOnly, withOperator, "--set=replicas="+replicas).manifests(t))
		})
	}
}

func TestChartHasTheAlertsAndTheDashboard(t *testing.T) {
	harness.OnlyForRelease(t)
	// With its own PodMonitor the chart replaces one expression, which package chart tests.
	c := renderChart(t, destinationOnly, withOperator, "--set=monitoring.labels.release=stack,monitoring.podMonitor=false")
	var want monitoring.PrometheusRuleSpec
	expect.NoError(t, yaml.UnmarshalStrict([]byte(readSource("docs/alerts.yml")), &want))
	rule := decodeObject[monitoring.PrometheusRule](t, c, "PrometheusRule highlander")
	expect.Equal(t, "alerts", string(toJSON(rule.Spec)), string(toJSON(want)))
	expect.Equal(t, "label of the alerts", rule.Labels["release"], "stack")
	dashboard := decodeObject[core.ConfigMap](t, c, "ConfigMap highlander-dashboard")
	expect.Equal(t, "dashboard", dashboard.Data["highlander.json"], readSource("docs/mixin/dashboards_out/highlander.json"))
	expect.Equal(t, "label for Grafana's sidecar", dashboard.Labels["grafana_dashboard"], "1")
	expect.Equal(t, "a PodMonitor without the Operator", renderChart(t, destinationOnly)["PodMonitor highlander"], "")
}

func TestChartRefusesWrongValues(t *testing.T) {
	harness.OnlyForRelease(t)
	for values, want := range map[string]string{
		"replica=3": "replica", "replicas=2": "replicas", "persistence.size=30GB": "size", "tls.certManager=yes": "certManager",
		"image.repository=": "repository", "tls.certManager=true,tls.existingSecret=s": "either",
	} {
		if _, err := runHelm(t, destinationOnly, "--set="+values); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error about %s", values, err, want)
		}
	}
}

func TestCertificateOfTheChart(t *testing.T) {
	harness.OnlyForRelease(t)
	own := renderChart(t, destinationOnly, "--set=tls.existingSecret=mine")
	expect.Equal(t, "a Secret beside the operator's", own["Secret highlander-tls"], "")
	expect.Equal(t, "the operator's Secret is mounted", strings.Contains(own["StatefulSet highlander"], `secretName: "mine"`), true)
	managed := renderChart(t, destinationOnly, "--set=tls.certManager=true")
	expect.Equal(t, "a Secret beside that of cert-manager", managed["Secret highlander-tls"], "")
	expect.Equal(t, "cert-manager makes the Secret", strings.Contains(managed["Certificate highlander"], "secretName: highlander-tls"), true)

	installed := decodeObject[core.Secret](t, renderChart(t, destinationOnly), "Secret highlander-tls")
	kubeconfig := writeText(t, "kubeconfig", fmt.Sprintf(
		"{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: '%s'}}]}",
		serveKubernetes(t, installed)))
	upgraded := renderChart(t, destinationOnly, "--is-upgrade", "--dry-run=server", "--kubeconfig="+kubeconfig, "--disable-openapi-validation")
	kept := decodeObject[core.Secret](t, upgraded, "Secret highlander-tls")
	expect.Equal(t, "the certificate after an upgrade", string(toJSON(kept.Data)), string(toJSON(installed.Data)))
}

// serveKubernetes serves as much of the Kubernetes API as Helm needs to look up a Secret, and returns its URL.
func serveKubernetes(t *testing.T, secret core.Secret) string {
	resources := func(kinds ...string) string {
		for i, kind := range kinds {
			kinds[i] = fmt.Sprintf(`{"name":"%ss","kind":%q,"namespaced":true,"verbs":["get"]}`, strings.ToLower(kind), kind)
		}
		return `"resources":[` + strings.Join(kinds, ",") + "]}"
	}
	responses := map[string]string{
		"/version": `{"major":"1","minor":"34","gitVersion":"v1.34.0"}`,
		"/api":     `{"versions":["v1"]}`,
		"/apis": `{"groups":[{"name":"apps","versions":[{"groupVersion":"apps/v1","version":"v1"}]},` +
			`{"name":"policy","versions":[{"groupVersion":"policy/v1","version":"v1"}]}]}`,
		"/api/v1":         `{"groupVersion":"v1",` + resources("Secret", "Service", "ConfigMap", "PersistentVolumeClaim"),
		"/apis/apps/v1":   `{"groupVersion":"apps/v1",` + resources("StatefulSet"),
		"/apis/policy/v1": `{"groupVersion":"policy/v1",` + resources("PodDisruptionBudget"),
		"/api/v1/namespaces/monitoring/secrets/highlander-tls": string(toJSON(secret)),
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if responses[r.URL.Path] == "" {
			w.WriteHeader(http.StatusNotFound)
		}
		_, _ = w.Write([]byte(responses[r.URL.Path]))
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// kube-prometheus-stack passes prometheusSpec on to the Operator, so the manual's keys must be the Operator's.
func TestValuesForKubePrometheusStack(t *testing.T) {
	block := regexp.MustCompile("(?s)```yaml\n(prometheus:\n.*?)```").FindStringSubmatch(readSource("docs/kubernetes.md"))
	var values struct {
		Prometheus struct {
			Spec monitoring.PrometheusSpec `json:"prometheusSpec"`
		} `json:"prometheus"`
	}
	expect.NoError(t, yaml.UnmarshalStrict([]byte(block[1]), &values))
	expect.Equal(t, "the URL names a group", strings.Contains(string(values.Prometheus.Spec.RemoteWrite[0].URL), "highlander_group="), true)
}
