package clusterinit

import (
	"fmt"
	"path/filepath"
	"strconv"
)

const (
	// PrometheusDir is the folder with the files for the machine of each Prometheus server.
	PrometheusDir = "for-prometheus"
	// targetsFile lists the nodes for file_sd_configs, so that a change of the nodes needs no reload of Prometheus.
	targetsFile            = "nodes.yml"
	installedPrometheusDir = "/etc/prometheus/highlander"
)

func (p *Plan) updateTargets() []Update {
	content := []byte("- targets:\n")
	for _, n := range p.Nodes() {
		content = fmt.Appendf(content, "    - %q\n", n.web)
	}
	return Differences(filepath.Join(p.Dir, PrometheusDir), map[string][]byte{targetsFile: content})
}

// installedPath returns where a file of PrometheusDir will be once it is installed in dir, with quotes if it needs
// them. A cluster on this machine uses the files where they are.
func (p *Plan) installedPath(dir, name string) string {
	if local, err := filepath.Abs(filepath.Join(p.Dir, PrometheusDir, name)); err == nil && p.Nodes()[0].isLocal() {
		return strconv.Quote(local)
	}
	return dir + "/" + name
}

// prometheusConfiguration returns the indented lines for prometheus.yml. listen is the address of HAProxy.
func (p *Plan) prometheusConfiguration(listen string) string {
	path := func(name string) string { return p.installedPath(installedPrometheusDir, name) }
	writeLogin, scrapeLogin := "", ""
	if p.IsSecure {
		const login = "      basic_auth: {username: %s, password_file: %s}\n"
		writeLogin = fmt.Sprintf(login, "prometheus.1", path("prometheus.1.password"))
		scrapeLogin = fmt.Sprintf("      scheme: https\n      tls_config: {ca_file: %s}\n"+login,
			path(WebCA), "monitor", path("monitor.password"))
	}
	return fmt.Sprintf(`  remote_write:
    - url: http://%s/api/v1/write?highlander_group=prod&highlander_source=a
%s  rule_files: [/usr/share/highlander/alerts.yml]
  scrape_configs:
    - job_name: highlander
      file_sd_configs: [{files: [%s]}]
%s`, listen, writeLogin, path(targetsFile), scrapeLogin)
}
