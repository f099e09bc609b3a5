package chart

import (
	"encoding/json"
	"errors"
	"maps"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	helm "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/engine"
	apps "k8s.io/api/apps/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/fake"
	"sigs.k8s.io/yaml"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

const chartPath = "scripts/helm/highlander"

// requiredValues are below those of every test.
const requiredValues = `
image: {repository: registry.example/highlander, tag: dev}
config: "remote_write: [{name: lts, url: 'http://127.0.0.1:8428/api/v1/write'}]"
`

func loadChart(t *testing.T) *helm.Chart {
	t.Helper()
	c, err := loader.Load(filepath.Join(harness.Root(), chartPath))
	expect.NoError(t, err)
	return c
}

// loadChartOf loads the chart of a release from the repository's history.
func loadChartOf(t *testing.T, commit string) *helm.Chart {
	t.Helper()
	dir := t.TempDir()
	archive := filepath.Join(dir, "release.tar")
	if out, err := exec.Command("git", "-C", harness.Root(), "archive", "-o", archive, commit, chartPath, "docs").CombinedOutput(); err != nil {
		expect.Missing(t, "the repository's history: %v: %s", err, out)
	}
	expect.NoError(t, exec.Command("tar", "-C", dir, "-xf", archive).Run())
	c, err := loader.Load(filepath.Join(dir, chartPath))
	expect.NoError(t, err)
	return c
}

// objects has YAML texts by kind and name. The notes are under "NOTES".
type objects map[string]string

// add parses the documents of a text, and replaces objects of the same kind and name.
func (o objects) add(text string) error {
	for document := range strings.SplitSeq(text, "\n---\n") {
		var head struct {
			Kind     string
			Metadata struct{ Name string }
		}
		if err := yaml.Unmarshal([]byte(document), &head); err != nil {
			return err
		}
		if head.Kind != "" {
			o[head.Kind+" "+head.Metadata.Name] = document
		}
	}
	return nil
}

// with returns a copy in which an object has more or other fields, as after `kubectl patch`. It may be a new one.
func (o objects) with(id, fields string) objects {
	kind, name, _ := strings.Cut(id, " ")
	object := parse("{apiVersion: v1, kind: " + kind + ", metadata: {namespace: monitoring, name: " + name + "}}")
	changed := objects{}
	maps.Copy(changed, o)
	changed[id] = toJSON(util.CoalesceTables(parse(fields), util.CoalesceTables(parse(o[id]), object)))
	return changed
}

// GetClientFor lets the chart look these objects up, as if a cluster had them.
func (o objects) GetClientFor(apiVersion, kind string) (dynamic.NamespaceableResourceInterface, bool, error) {
	var found []runtime.Object
	for id, text := range o {
		if strings.HasPrefix(id, kind+" ") {
			found = append(found, &unstructured.Unstructured{Object: parse(text)})
		}
	}
	resource, _ := meta.UnsafeGuessKindToResource(schema.FromAPIVersionAndKind(apiVersion, kind))
	return fake.NewSimpleDynamicClient(runtime.NewScheme(), found...).Resource(resource), true, nil
}

func parse(text string) common.Values { return expect.Value(common.ReadValues([]byte(text))) }

func toJSON[T any](value T) string { return string(expect.Value(json.Marshal(value))) }

// renderChart renders release highlander in namespace monitoring. It is an upgrade if the cluster has objects.
func renderChart(c *helm.Chart, values common.Values, cluster objects) (objects, error) {
	capabilities := &common.Capabilities{APIVersions: common.VersionSet{"monitoring.coreos.com/v1"}}
	release := common.ReleaseOptions{Name: "highlander", Namespace: "monitoring", Revision: 7, IsUpgrade: len(cluster) > 0}
	all, err := util.ToRenderValues(c, values, release, capabilities)
	if err != nil {
		return nil, err
	}
	files, err := engine.RenderWithClientProvider(c, all, cluster)
	rendered := objects{}
	for name, text := range files {
		if strings.HasSuffix(name, "NOTES.txt") {
			rendered["NOTES"] = text
		} else {
			err = errors.Join(err, rendered.add(text))
		}
	}
	return rendered, err
}

func withRequired(values string) common.Values {
	return util.MergeTables(parse(values), parse(requiredValues))
}

func render(t *testing.T, values string, cluster objects) objects {
	t.Helper()
	rendered, err := renderChart(loadChart(t), withRequired(values), cluster)
	expect.NoError(t, err)
	return rendered
}

// checkRefused requires an error that has all these texts.
func checkRefused(t *testing.T, values string, cluster objects, texts ...string) {
	t.Helper()
	_, err := renderChart(loadChart(t), withRequired(values), cluster)
	if err == nil {
		t.Fatalf("%s is accepted", values)
	}
	checkContains(t, err.Error(), texts...)
}

func checkContains(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is not in\n%s", part, text)
		}
	}
}

// decode decodes an object into the Go type of its API. An unknown or repeated field fails the test.
func decode[T any](t *testing.T, o objects, id string) (object T) {
	t.Helper()
	if err := yaml.UnmarshalStrict([]byte(o[id]), &object); err != nil || o[id] == "" {
		t.Fatalf("%s: %v\n%s", id, err, o[id])
	}
	return object
}

const statefulSet = "StatefulSet highlander"

func nodesOf(t *testing.T, o objects) apps.StatefulSetSpec {
	t.Helper()
	return decode[apps.StatefulSet](t, o, statefulSet).Spec
}
