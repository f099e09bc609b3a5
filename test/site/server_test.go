package site

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// The groups to which each server writes. The label `route` tells their samples apart in the one storage.
const (
	withFills    = "fills"
	withoutFills = "plain"
	withoutUp    = "lean" // it has fills, and an allow-list that leaves out `up`
)

var groups = []string{withFills, withoutFills, withoutUp}

const configFile = "prometheus.yml"

var intervals = map[string]time.Duration{
	app.job: interval, database.job: interval, large.job: interval, machine.job: interval, gateway.job: interval,
	"kubelet": interval, "blackbox": interval, "federate": interval, "fast": fastInterval, "pods": podInterval,
}

// server is a Prometheus server, or a vmagent.
type server struct {
	t               *testing.T
	name, home, web string
	network         string // the address at which it reaches its targets
	database        string // the address at which its own samples can be queried
	command         []string
	process         *harness.Process
}

func newServer(t *testing.T, e *estate, name string) *server {
	web := harness.Address(harness.FreePort())
	return &server{t: t, name: name, home: t.TempDir(), web: web, database: web, network: e.listenFor(t, name)}
}

// newReplica prepares one server of the pair. The environment may name other programs than Debian's Prometheus.
func newReplica(t *testing.T, e *estate, name, highlander string) *server {
	s := newServer(t, e, name)
	config := harness.Map{"global": harness.Map{
		"external_labels": harness.Map{"prometheus": "monitoring/k8s", "prometheus_replica": name},
	}}
	var jobs []harness.Map
	for job, every := range intervals {
		jobs = append(jobs, s.scrapeConfig(job, every))
	}
	config["scrape_configs"] = jobs
	urls := map[string]string{}
	for _, group := range groups {
		urls[group] = fmt.Sprintf("http://%s/api/v1/write?highlander_group=%s&highlander_source=%s", highlander, group, name)
	}
	if agent := os.Getenv("HIGHLANDER_SITE_VMAGENT"); agent != "" {
		s.prepareAgent(agent, urls)
	} else {
		s.preparePrometheus(config, urls)
	}
	writeJSON(t, s.home, configFile, config)
	return s
}

func (s *server) preparePrometheus(config harness.Map, urls map[string]string) {
	var writes []harness.Map
	for _, group := range groups {
		writes = append(writes, harness.Map{
			"name": group, "url": urls[group], "write_relabel_configs": relabelFor(group),
			"queue_config": harness.Map{"min_shards": 4},
		})
	}
	config["remote_write"] = writes
	config["rule_files"] = []string{writeJSON(s.t, s.home, "rules.yml", harness.Map{"groups": []harness.Map{{
		"name": "site", "interval": "30s", "rules": []harness.Map{
			{"record": "job:up:count", "expr": "count by (job) (up)"}, {"alert": "Watchdog", "expr": "vector(1)"},
		},
	}}})}
	program := harness.Debian(s.t, "prometheus", "prometheus")
	if s.name == "b" {
		program = cmp.Or(os.Getenv("HIGHLANDER_SITE_PROMETHEUS"), program)
	}
	s.command = prometheusCommand(program, s)
}

func prometheusCommand(program string, s *server) []string {
	return []string{
		program, "--config.file=" + filepath.Join(s.home, configFile), "--web.listen-address=" + s.web,
		"--storage.tsdb.path=" + filepath.Join(s.home, "data"), "--storage.remote.flush-deadline=5s",
	}
}

// prepareAgent makes the server a vmagent. That has no database, so it also writes to a Prometheus of its own.
func (s *server) prepareAgent(program string, urls map[string]string) {
	own := harness.StartPrometheus(s.t, harness.PrometheusOptions{Name: "database-" + s.name})
	s.database = own.Web
	s.command = []string{
		program, "-promscrape.config=" + filepath.Join(s.home, configFile), "-httpListenAddr=" + s.web,
		"-promscrape.fileSDCheckInterval=3s", "-remoteWrite.tmpDataPath=" + filepath.Join(s.home, "data"),
		// Several queues would send a series out of order, which a Prometheus refuses.
		"-remoteWrite.queues=1",
	}
	for _, group := range groups {
		relabel := writeJSON(s.t, s.home, group+".yml", relabelFor(group))
		s.command = append(s.command, "-remoteWrite.url="+urls[group], "-remoteWrite.urlRelabelConfig="+relabel)
	}
	keepAll := writeJSON(s.t, s.home, "own.yml", []harness.Map{})
	s.command = append(s.command, "-remoteWrite.url="+own.ReceiveURL(), "-remoteWrite.urlRelabelConfig="+keepAll)
}

// relabelFor returns the write_relabel_configs of a group. Each has an allow-list, as sites do that pay for series.
func relabelFor(group string) []harness.Map {
	allowed := "up|scrape_.*|" + comparedMetrics + "|node_.*|probe_.*|job:.*|ALERTS"
	if group == withoutUp {
		allowed = "work_total"
	}
	return []harness.Map{
		{"action": "keep", "source_labels": []string{"__name__"}, "regex": allowed},
		{"target_label": "route", "replacement": group},
	}
}

func (s *server) scrapeConfig(job string, every time.Duration) harness.Map {
	config := harness.Map{
		"job_name": job, "scrape_interval": every.String(), "scrape_timeout": min(every, 10*time.Second).String(),
		"honor_labels":    job == gateway.job || job == "federate",
		"file_sd_configs": []harness.Map{{"files": []string{filepath.Join(s.home, job+".json")}}},
	}
	if job == "federate" {
		config["params"] = harness.Map{"match[]": []string{`{job="far"}`}}
	}
	return config
}

// discover sets all targets of the jobs that are among these.
func (s *server) discover(targets []target) {
	byJob := map[string][]harness.Map{}
	for _, t := range targets {
		labels := map[string]string{"instance": t.instance, "__param_id": t.id(), "__metrics_path__": cmp.Or(t.path, "/metrics")}
		maps.Copy(labels, t.labels)
		byJob[t.job] = append(byJob[t.job], harness.Map{"targets": []string{s.network}, "labels": labels})
	}
	for job, entries := range byJob {
		writeJSON(s.t, s.home, job+".json", entries)
	}
}

// writeJSON replaces a configuration file at once, and returns its path. JSON is YAML too.
func writeJSON[T harness.Map | []harness.Map](t *testing.T, dir, name string, content T) string {
	file := filepath.Join(dir, name)
	expect.NoError(t, os.WriteFile(file+".new", expect.Value(json.Marshal(content)), 0o600))
	expect.NoError(t, os.Rename(file+".new", file))
	return file
}

func (s *server) start() {
	s.process = harness.StartServer(s.t, "server-"+s.name, "http://"+s.web+"/metrics", nil, s.command[0], s.command[1:]...)
}
