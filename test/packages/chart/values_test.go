package chart

import (
	"slices"
	"strings"
	"testing"

	monitoring "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	"helm.sh/helm/v4/pkg/chart/common"
	helm "helm.sh/helm/v4/pkg/chart/v2"
	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"

	"github.com/highlander-io/highlander/test/expect"
)

func TestValuesReachTheirObjects(t *testing.T) {
	o := render(t, `
serviceAccount: {create: true, annotations: {role: writer}}
podLabels: {team: metrics}
podAnnotations: {note: "true"}
topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule}]
service: {type: LoadBalancer, annotations: {internal: "yes"}, loadBalancerSourceRanges: [192.0.2.0/24]}
image: {pullPolicy: Always}`, nil)
	pod := nodesOf(t, o).Template
	expect.Equal(t, "account", pod.Spec.ServiceAccountName, "highlander")
	expect.Equal(t, "its annotation", decode[core.ServiceAccount](t, o, "ServiceAccount highlander").Annotations["role"], "writer")
	expect.Equal(t, "label", pod.Labels["team"], "metrics")
	expect.Equal(t, "annotation", pod.Annotations["note"], "true")
	expect.Equal(t, "spread pods", toJSON(pod.Spec.TopologySpreadConstraints[0].LabelSelector), toJSON(nodesOf(t, o).Selector))
	expect.Equal(t, "pull policy", pod.Spec.Containers[0].ImagePullPolicy, core.PullAlways)
	service := decode[core.Service](t, o, "Service highlander")
	expect.Equal(t, "type", service.Spec.Type, core.ServiceTypeLoadBalancer)
	expect.Equal(t, "annotation of the Service", service.Annotations["internal"], "yes")
	expect.Equal(t, "ranges", toJSON(service.Spec.LoadBalancerSourceRanges), `["192.0.2.0/24"]`)
	expect.Equal(t, "account of the check, before it exists", checkOf(t, o).Spec.ServiceAccountName, "")

	existing := render(t, "serviceAccount: {name: mine}", nil)
	expect.Equal(t, "existing account", nodesOf(t, existing).Template.Spec.ServiceAccountName, "mine")
	expect.Equal(t, "account of the check", checkOf(t, existing).Spec.ServiceAccountName, "mine")
	expect.Equal(t, "a second account", existing["ServiceAccount mine"], "")
}

func TestVerifyBecomesVariables(t *testing.T) {
	o := render(t, `verify: {prometheus: ["a:1", "b:2"], query_url: "lts:3", every: 24h, refill_gaps: true, ignore: ['{job="x"}']}`, nil)
	got := map[string]string{}
	for _, variable := range nodesOf(t, o).Template.Spec.Containers[0].Env {
		got[variable.Name] = variable.Value
	}
	for name, want := range map[string]string{"PROMETHEUS": "a:1,b:2", "EVERY": "24h", "REFILL_GAPS": "true", "IGNORE": `{job="x"}`} {
		expect.Equal(t, name, got["HIGHLANDER_VERIFY_"+name], want)
	}
	checkRefused(t, "verify: {refillGaps: true}", nil, "refillGaps")
}

func TestOpenShiftCanChooseTheIDs(t *testing.T) {
	for values, want := range map[string]string{
		"podSecurityContext: null": "null",
		"podSecurityContext: {runAsUser: null, runAsGroup: null, fsGroup: null}": `{"runAsNonRoot":true,` +
			`"fsGroupChangePolicy":"OnRootMismatch","seccompProfile":{"type":"RuntimeDefault"}}`,
	} {
		o := render(t, values+"\nmaintenance: {command: wal repair}", nil)
		task := decode[batch.Job](t, o, "Job highlander-task-7").Spec.Template
		for _, pod := range []core.PodTemplateSpec{nodesOf(t, o).Template, checkOf(t, o), task} {
			expect.Equal(t, values, toJSON(pod.Spec.SecurityContext), want)
		}
	}
}

func TestWrongValuesAreRefused(t *testing.T) {
	for values, want := range map[string]string{
		`config: ""`:              "--set-file config=",
		`image: {repository: ""}`: "how to build",
		`config: "web: {listen_address: ':9000'}"`:    "expected port 6745",
		`podLabels: {app.kubernetes.io/name: other}`:  "podLabels",
		`podLabels: {version: 2}`:                     "podLabels",
		`service: {type: Nodeport}`:                   "type",
		`maintenance: {command: wal repair, node: 3}`: "below 3",
		`maintenance: {command: run}`:                 "command",
	} {
		checkRefused(t, values, nil, want)
	}
}

func TestProbesAndPodMonitorFollowTheWebPort(t *testing.T) {
	for _, c := range []struct{ values, prefix, endpoint string }{
		{``, "", `{"port":"web"}`},
		{`probes: {scheme: HTTPS, pathPrefix: /a}`, "/a", `{"port":"web","path":"/a/metrics","scheme":"https"}`},
		{`config: "web: {route_prefix: b/}"`, "/b", `{"port":"web","path":"/b/metrics"}`},
		{`config: "web: {external_url: 'https://ops.example/c'}"`, "/c", `{"port":"web","path":"/c/metrics"}`},
		{`config: "web: {external_url: 'https://ops.example/c', route_prefix: /}"`, "", `{"port":"web"}`},
		{`{config: "web: {external_url: 'https://ops.example/c'}", extraArgs: [--web.route-prefix=/]}`, "", `{"port":"web"}`},
		{`{config: "web: {external_url: 'https://ops.example/c', route_prefix: '${P}'}"}`, "", `{"port":"web"}`},
		{`{probes: {scheme: HTTPS}, monitoring: {endpoint: {scheme: http}}}`, "", `{"port":"web","scheme":"http"}`},
	} {
		o := render(t, c.values, nil)
		probe := nodesOf(t, o).Template.Spec.Containers[0].ReadinessProbe
		expect.Equal(t, "probe with "+c.values, probe.HTTPGet.Path, c.prefix+"/-/ready")
		endpoint := decode[monitoring.PodMonitor](t, o, "PodMonitor highlander").Spec.PodMetricsEndpoints[0]
		endpoint.RelabelConfigs = nil // see TestEveryShardScrapesAllNodes
		expect.Equal(t, "endpoint with "+c.values, toJSON(endpoint), c.endpoint)
	}
}

// HighlanderAbsent would fire on a Prometheus shard that scrapes no node.
func TestEveryShardScrapesAllNodes(t *testing.T) {
	const onAllShards = `{"targetLabel":"__tmp_disable_sharding","replacement":"true","action":"replace"}`
	for values, want := range map[string]string{
		"": onAllShards,
		"monitoring: {endpoint: {relabelings: [{targetLabel: team}]}}": onAllShards + `,{"targetLabel":"team"}`,
	} {
		spec := decode[monitoring.PodMonitor](t, render(t, values, nil), "PodMonitor highlander").Spec
		expect.Equal(t, "relabelings with "+values, toJSON(spec.PodMetricsEndpoints[0].RelabelConfigs), "["+want+"]")
	}
}

func TestAlertForAbsentPodsNamesTheRelease(t *testing.T) {
	rules := decode[monitoring.PrometheusRule](t, render(t, "", nil), "PrometheusRule highlander").Spec.Groups[0].Rules
	rule := rules[slices.IndexFunc(rules, func(r monitoring.Rule) bool { return r.Alert == "HighlanderAbsent" })]
	expect.Equal(t, "expression", rule.Expr.String(), `absent(up{namespace="monitoring", pod=~"highlander-[0-9]+"})`)
	expect.Equal(t, "labels", toJSON(rule.Labels), `{"job":"monitoring/highlander","severity":"critical"}`)
}

func TestToleratedAgeOfABacklogCanBeChanged(t *testing.T) {
	rendered := render(t, "monitoring: {destinationBehindSeconds: 3600}", nil)
	var changed []string
	for _, rule := range decode[monitoring.PrometheusRule](t, rendered, "PrometheusRule highlander").Spec.Groups[0].Rules {
		if strings.Contains(rule.Expr.String(), ") > 3600\n") {
			changed = append(changed, rule.Alert)
		}
	}
	expect.Equal(t, "changed alerts", strings.Join(changed, " "), "HighlanderDestinationBehind")
}

func TestAsSubchart(t *testing.T) {
	renderParent := func(values common.Values) objects {
		parent := &helm.Chart{Metadata: &helm.Metadata{Name: "parent", Version: "1.0.0", APIVersion: "v2"}}
		parent.AddDependency(loadChart(t))
		o, err := renderChart(parent, common.Values{"highlander": values.AsMap()}, nil)
		expect.NoError(t, err)
		return o
	}
	expect.Equal(t, "turned off", toJSON(renderParent(parse("enabled: false"))), `{"NOTES":""}`)
	on := renderParent(withRequired("enabled: true"))
	expect.Equal(t, "replicas", *nodesOf(t, on).Replicas, 3)
	hooks := decode[batch.Job](t, on, "Job highlander-check").Annotations["helm.sh/hook"]
	expect.Equal(t, "the check, whose Secrets the parent may create", hooks, "pre-upgrade")
}
