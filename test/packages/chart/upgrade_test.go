package chart

import (
	"fmt"
	"testing"

	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

const (
	secret  = "Secret highlander-tls"
	removed = "metadata: {annotations: {highlander/removed: 'true'}}"
)

// running adds what Helm and Kubernetes add to the objects of a release whose pods are all ready.
func running(t *testing.T, o objects) objects {
	replicas := int(*nodesOf(t, o).Replicas)
	o = o.with(statefulSet, fmt.Sprintf("{metadata: {creationTimestamp: '2026-01-02T00:00:00Z'}, status: {readyReplicas: %d}}", replicas))
	if o[secret] != "" {
		o = o.with(secret, "metadata: {annotations: {meta.helm.sh/release-name: highlander}}")
	}
	for i := range replicas {
		o = o.with(claim(i), "spec: {volumeName: bound}")
	}
	return o
}

func claim(node int) string { return fmt.Sprint("PersistentVolumeClaim data-highlander-", node) }

func running130(t *testing.T, values string) objects {
	o, err := renderChart(loadChartOf(t, harness.Release130), withRequired(values), nil)
	expect.NoError(t, err)
	return running(t, o)
}

// With the same image no pod restarts, and nothing changes that Kubernetes holds immutable.
func TestUpgradeFromTheLastReleaseKeepsThePods(t *testing.T) {
	const values = "{image: {tag: 1.14.0}, spreadOverMachines: false, extraArgs: [--log.level=debug], persistence: {storageClass: fast}}"
	released, reusing := loadChartOf(t, harness.Release1140), loadChart(t)
	old, err := renderChart(released, withRequired(values), nil)
	expect.NoError(t, err)
	old = running(t, old)
	reusing.Values = released.Values // as `helm upgrade --reuse-values` does
	reused, err := renderChart(reusing, withRequired(values), old)
	expect.NoError(t, err)
	for name, o := range map[string]objects{"new defaults": render(t, values, old), "reused values": reused} {
		expect.Equal(t, name, toJSON(nodesOf(t, o)), toJSON(nodesOf(t, old)))
		expect.Equal(t, "certificate", toJSON(decode[core.Secret](t, o, secret).Data), toJSON(decode[core.Secret](t, old, secret).Data))
		expect.Equal(t, "containers of the check", len(checkOf(t, o).Spec.Containers), 1)
	}
}

func TestReusedValuesOf130AreRefused(t *testing.T) {
	reusing := loadChart(t)
	reusing.Values = loadChartOf(t, harness.Release130).Values
	_, err := renderChart(reusing, withRequired(""), running130(t, ""))
	expect.Error(t, err, nil, "--reset-then-reuse-values")
}

func TestGracePeriodAllowsForARaisedElectionTimeout(t *testing.T) {
	for values, want := range map[string]int64{
		"": 150,
		"extraArgs: [--cluster.election-timeout=12s]":                         240,
		"extraEnv: [{name: HIGHLANDER_CLUSTER_ELECTION_TIMEOUT, value: 12s}]": 240,
		`config: "{cluster: {election_timeout: 12s}}"`:                        240,
	} {
		expect.Equal(t, values, *nodesOf(t, render(t, values, nil)).Template.Spec.TerminationGracePeriodSeconds, want)
	}
}

func TestFewerReplicasOnlyAfterTheNodesHaveLeft(t *testing.T) {
	five := running(t, render(t, "replicas: 5", nil))
	checkRefused(t, "replicas: 3", five, "cluster remove --force highlander-4", "cluster remove --force highlander-3",
		"annotate pvc data-highlander-3 data-highlander-4 highlander/removed=true")
	checkRefused(t, "replicas: 3", five.with(claim(4), removed), "annotate pvc data-highlander-3 highlander/removed")
	checkRefused(t, "replicas: 3", five.with(statefulSet, "spec: {replicas: 0}"), "highlander-4")
	left := five.with(claim(4), removed).with(claim(3), removed)
	checkRefused(t, "replicas: 1", left, "cluster remove --force highlander-1")
	expect.Equal(t, "replicas", *nodesOf(t, render(t, "replicas: 3", left)).Replicas, 3)

	neverStarted := five.with(claim(3), "spec: {volumeName: ''}").with(claim(4), "spec: {volumeName: ''}")
	render(t, "replicas: 3", neverStarted)
	shrunkLongAgo := five.with(statefulSet, "spec: {replicas: 3}")
	render(t, "replicas: 3", shrunkLongAgo)

	delete(five, statefulSet)
	checkRefused(t, "replicas: 3", five, "highlander-4")
}

func TestMoreReplicasOnlyWithoutTheVolumesOfRemovedNodes(t *testing.T) {
	three := running(t, render(t, "", nil))
	render(t, "replicas: 5", three)
	leftOver := three.with(claim(3), removed).with(claim(4), removed)
	checkRefused(t, "replicas: 5", leftOver, "delete pvc data-highlander-3 data-highlander-4")
	render(t, "replicas: 3", leftOver)
}

func TestOtherVolumesAreRefusedWithTheSteps(t *testing.T) {
	const orphan = "kubectl -n monitoring delete statefulset highlander --cascade=orphan"
	cluster := running(t, render(t, "persistence: {size: 1536Gi}", nil))
	checkRefused(t, "persistence: {size: 2Ti}", cluster, "patch pvc data-highlander-2", `"storage":"2Ti"`, orphan)
	checkRefused(t, "persistence: {size: 1Ti}", cluster, "replace the disks", orphan)
	checkRefused(t, "persistence: {size: 1536Gi, storageClass: fast}", cluster, "replace the disks", orphan)
	render(t, "persistence: {size: 1.5Ti}", cluster)
	delete(cluster, statefulSet)
	render(t, "persistence: {size: 2Ti}", cluster)
}

func TestSecretStaysWhenItBecomesTheExistingOne(t *testing.T) {
	const existing = "tls: {existingSecret: highlander-tls}"
	policyIn := func(o objects) string {
		return decode[core.Secret](t, o, secret).Annotations["helm.sh/resource-policy"]
	}
	current := running(t, render(t, "", nil))
	expect.Equal(t, "policy", policyIn(current), "keep")
	expect.Equal(t, "the Secret is still in the release", render(t, existing, current)[secret], "")

	old := running130(t, "")
	upgraded := render(t, existing, old)
	expect.Equal(t, "policy after 1.3.0", policyIn(upgraded), "keep")
	expect.Equal(t, "certificate", toJSON(decode[core.Secret](t, upgraded, secret).Data), toJSON(decode[core.Secret](t, old, secret).Data))

	const writtenLater = "metadata: {annotations: null, managedFields: [{time: '2026-01-03T00:00:00Z'}]}"
	for _, cluster := range []objects{old, current} {
		replaced := cluster.with(secret, writtenLater)
		checkRefused(t, existing, replaced, "annotate secret highlander-tls helm.sh/resource-policy=keep")
		render(t, existing, replaced.with(secret, "metadata: {annotations: {helm.sh/resource-policy: keep}}"))
	}

	alwaysOwn := running130(t, existing).with(secret, "metadata: {managedFields: [{time: '2026-01-01T00:00:00Z'}]}")
	expect.Equal(t, "the operator's Secret is in the release", render(t, existing, alwaysOwn)[secret], "")
	renewed := running(t, render(t, existing, nil)).with(secret, writtenLater)
	render(t, existing, renewed)
}

func TestMaintenanceStopsOnlyAClusterWithoutLeader(t *testing.T) {
	const values = "maintenance: {command: cluster recover --yes, node: 1}"
	cluster := running(t, render(t, "", nil))
	checkRefused(t, values, cluster, "has a leader", "delete pvc/data-highlander-1 pod/highlander-1")

	o := render(t, values, cluster.with(statefulSet, "status: {readyReplicas: 0}"))
	expect.Equal(t, "replicas", *nodesOf(t, o).Replicas, 0)
	pod := decode[batch.Job](t, o, "Job highlander-task-7").Spec.Template.Spec
	expect.Equal(t, "volume", pod.Volumes[0].PersistentVolumeClaim.ClaimName, "data-highlander-1")
	expect.Equal(t, "node", pod.Containers[0].Env[0].Value, "highlander-1")
	checkContains(t, toJSON(pod.Containers[0].Args), `["cluster","recover","--yes",`)
	checkContains(t, o["NOTES"], "job/highlander-task-7", "pvc data-highlander-0 data-highlander-2\n")

	render(t, "{replicas: 1, maintenance: {command: wal repair}}", running(t, render(t, "replicas: 1", nil)))
}
