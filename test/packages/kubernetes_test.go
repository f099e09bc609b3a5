package packages

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	monitoring "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	"sigs.k8s.io/kustomize/api/krusty"
	"sigs.k8s.io/kustomize/kyaml/filesys"
	"sigs.k8s.io/yaml"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/history"
)

// manifests are the Kubernetes objects that kustomize renders from scripts/kubernetes.
type manifests struct {
	set    apps.StatefulSet
	config core.ConfigMap
	budget policy.PodDisruptionBudget
	scrape monitoring.PodMonitor
	nodes  core.Service // the headless service, which gives each pod its host name
	web    core.Service
	secret core.Secret // only the chart makes it
}

// renderManifests renders the manifests and decodes each into the Go type of its API. An unknown field fails the test.
func renderManifests(t testing.TB) *manifests {
	t.Helper()
	rendered, err := krusty.MakeKustomizer(krusty.MakeDefaultOptions()).Run(filesys.MakeFsOnDisk(), filepath.Join(harness.Root(), "scripts", "kubernetes"))
	expect.NoError(t, err)
	m := &manifests{}
	types := map[string]any{
		"StatefulSet": &m.set, "PodDisruptionBudget": &m.budget, "PodMonitor": &m.scrape, "ConfigMap": &m.config,
		"Service highlander-nodes": &m.nodes, "Service highlander": &m.web,
	}
	for _, resource := range rendered.Resources() {
		id := resource.GetKind()
		if id == "Service" {
			id += " " + resource.GetName()
		}
		text, err := resource.AsYAML()
		expect.NoError(t, err)
		into, known := types[id]
		if !known {
			t.Fatalf("unexpected or second %s", id)
		}
		delete(types, id)
		if err := yaml.UnmarshalStrict(text, into); err != nil {
			t.Errorf("%s: %v", id, err)
		}
	}
	if len(types) > 0 {
		t.Fatalf("missing: %v", types)
	}
	return m
}

// Every label selector in the manifests selects the pods of the StatefulSet.
func TestManifestsSelectTheirPods(t *testing.T) {
	harness.OnlyForRelease(t)
	checkSelectors(t, renderManifests(t))
}

func checkSelectors(t *testing.T, m *manifests) {
	pod := m.set.Spec.Template.Labels
	for name, selector := range map[string]map[string]string{
		"StatefulSet":         m.set.Spec.Selector.MatchLabels,
		"Service highlander":  m.web.Spec.Selector,
		"headless Service":    m.nodes.Spec.Selector,
		"PodDisruptionBudget": m.budget.Spec.Selector.MatchLabels,
		"PodMonitor":          m.scrape.Spec.Selector.MatchLabels,
		"anti-affinity":       m.set.Spec.Template.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution[0].LabelSelector.MatchLabels,
	} {
		if len(selector) == 0 {
			t.Errorf("%s selects everything", name)
		}
		for label, value := range selector {
			if pod[label] != value {
				t.Errorf("%s selects %s=%s, pods have %v", name, label, value, pod)
			}
		}
	}
	if m.set.Spec.ServiceName != m.nodes.Name || m.nodes.Spec.ClusterIP != core.ClusterIPNone || !m.nodes.Spec.PublishNotReadyAddresses {
		t.Errorf("the nodes cannot find each other: serviceName %q, service %+v", m.set.Spec.ServiceName, m.nodes.Spec)
	}
}

// pods are containers that run as Kubernetes would run the pods of the StatefulSet: with its names, variables, arguments, files, user and
// limits. Each has a network namespace and the host names that the services would give.
type pods struct {
	t      testing.TB
	podman *podman
	m      *manifests
	config string
	secret string
	hosts  []string
}

func (p *pods) address(i int) string { return fmt.Sprintf("10.6.0.%d", i+1) }

// createNetwork creates a network namespace for each pod, and a bridge that connects them with this program.
func (p *pods) createNetwork(storage string) {
	p.t.Helper()
	runProgram(p.t, "mkdir", "-p", "/run/netns") // ip makes it with the first namespace
	runProgram(p.t, "mount", "-t", "tmpfs", "tmpfs", "/run/netns")
	runProgram(p.t, "ip", "link", "add", "pods", "type", "bridge")
	p.t.Cleanup(func() { runProgram(p.t, "ip", "link", "delete", "pods") })
	runProgram(p.t, "ip", "address", "add", "10.6.0.254/24", "dev", "pods")
	runProgram(p.t, "ip", "link", "set", "pods", "up")
	p.hosts = []string{"--add-host", storage + ":10.6.0.254"}
	for i := range int(*p.m.set.Spec.Replicas) {
		name := p.name(i)
		runProgram(p.t, "ip", "netns", "add", name)
		runProgram(p.t, "ip", "link", "add", fmt.Sprint("pod", i), "type", "veth", "peer", "name", "eth0", "netns", name)
		p.t.Cleanup(func() { runProgram(p.t, "ip", "link", "delete", fmt.Sprint("pod", i)) })
		runProgram(p.t, "ip", "link", "set", fmt.Sprint("pod", i), "master", "pods", "up")
		runProgram(p.t, "ip", "-n", name, "address", "add", p.address(i)+"/24", "dev", "eth0")
		runProgram(p.t, "ip", "-n", name, "link", "set", "eth0", "up")
		runProgram(p.t, "ip", "-n", name, "link", "set", "lo", "up")
		p.hosts = append(p.hosts, "--add-host", name+"."+p.m.nodes.Name+":"+p.address(i))
	}
}

func (p *pods) name(i int) string { return fmt.Sprintf("%s-%d", p.m.set.Name, i) }

// start starts pod i with this data directory.
func (p *pods) start(i int, data string) *harness.Process {
	p.t.Helper()
	pod := p.m.set.Spec.Template.Spec
	container := pod.Containers[0]
	options := append([]string{
		"--network", "ns:/run/netns/" + p.name(i), "--user", fmt.Sprintf("%d:%d", *pod.SecurityContext.RunAsUser, *pod.SecurityContext.RunAsGroup),
		"--memory", fmt.Sprint(container.Resources.Limits.Memory().Value()),
	}, p.hosts...)
	variables := map[string]string{}
	for _, v := range container.Env {
		value := v.Value
		if v.ValueFrom != nil && v.ValueFrom.FieldRef.FieldPath == "metadata.name" {
			value = p.name(i)
		}
		for name, known := range variables {
			value = strings.ReplaceAll(value, "$("+name+")", known)
		}
		variables[v.Name] = value
		options = append(options, "--env", v.Name+"="+value)
	}
	directories := map[string]string{"data": data, "config": p.config, "tls": p.secret}
	for _, mount := range container.VolumeMounts {
		options = append(options, "--volume", directories[mount.Name]+":"+mount.MountPath)
	}
	return p.podman.startImage(p.name(i), options, container.Args...)
}

// sendProbe sends a probe to pod i, as Kubernetes would.
func (p *pods) sendProbe(i int, probe *core.Probe) error {
	for _, port := range p.m.set.Spec.Template.Spec.Containers[0].Ports {
		if port.Name == probe.HTTPGet.Port.String() {
			_, err := harness.Get(fmt.Sprintf("http://%s:%d%s", p.address(i), port.ContainerPort, probe.HTTPGet.Path))
			return err
		}
	}
	return fmt.Errorf("no port %s", probe.HTTPGet.Port.String())
}

// Three pods form a cluster, pass their probes and deliver samples, also while one pod is stopped.
func TestPodsFormACluster(t *testing.T) {
	harness.OnlyForRelease(t)
	checkPods(t, renderManifests(t))
}

func checkPods(t *testing.T, m *manifests) {
	p := &pods{t: t, podman: newPodman(t).loadImage(), m: m, config: t.TempDir(), secret: t.TempDir()}
	for name, text := range p.m.config.Data {
		expect.NoError(t, os.WriteFile(filepath.Join(p.config, name), []byte(text), 0o644))
	}
	for name, text := range m.secret.Data {
		expect.NoError(t, os.WriteFile(filepath.Join(p.secret, name), text, 0o600))
	}
	if len(m.secret.Data) == 0 { // the commands of docs/kubernetes.md
		harness.MustRun(t, "tls", "ca", "--dir", p.secret)
		harness.MustRun(t, "tls", "node", "tls", "--dir", p.secret)
	}
	runProgram(t, "chown", "-R", fmt.Sprint(imageUser), p.secret)
	p.createNetwork("victoria-metrics")
	log := &history.Log{}
	lts := harness.NewStorageAt(t, "lts", log, "10.6.0.254:8428", net.Listen)

	container := p.m.set.Spec.Template.Spec.Containers[0]
	var urls []string
	for i := range int(*p.m.set.Spec.Replicas) {
		p.start(i, newDataDirectory(t))
		urls = append(urls, "http://"+p.address(i)+":6745/api/v1/write")
	}
	for i := range urls {
		for _, probe := range []*core.Probe{container.StartupProbe, container.LivenessProbe, container.ReadinessProbe} {
			expect.Eventually(t, p.name(i)+": "+probe.HTTPGet.Path, func() error { return p.sendProbe(i, probe) })
		}
	}
	source := &harness.Source{T: t, Group: "g", Name: "a", URLs: urls, Log: log}
	source.Burst(5)
	if len(urls) > 1 {
		p.podman.run("stop", p.name(0))
	}
	source.Burst(5)
	lts.WaitTaken(10 * 20)
}
