package verify

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// startBalancer returns the URL of an HAProxy in front of some servers. In the mode tcp, it chooses one for each
// connection, as a Kubernetes Service does.
func startBalancer(t *testing.T, mode string, servers ...*server) string {
	file := filepath.Join(t.TempDir(), "haproxy.cfg")
	config := fmt.Sprintf("global\n maxconn 100\nlisten all\n mode %s\n bind \"$QUERY_BIND\"\n balance roundrobin\n", mode)
	for _, s := range servers {
		config += fmt.Sprintf(" server %s %s\n", s.name, strings.TrimPrefix(s.url, "http://"))
	}
	expect.NoError(t, os.WriteFile(file, []byte(config), 0o600))
	return "http://" + harness.StartHAProxy(t, file)
}

func TestRefillRefusesALoadBalancerOfBothServers(t *testing.T) {
	t.Parallel()
	to := startPrometheusStorage(t)
	s := &scene{rig: newRigOf(t, to, harness.NewCluster(t, 3, to.queryableAs("lts")))}
	s.addTarget("app", "host")
	s.fillServers(always, always)
	s.storeWithListedGap("a", always)
	refill := func(args ...string) harness.Result {
		return s.Nodes[0].Command(append([]string{"refill", "--gap", "1"}, args...)...)
	}
	for _, mode := range []string{"http", "tcp"} {
		expectOutput(t, refill("--prometheus", startBalancer(t, mode, s.a, s.b)), 1,
			"leads to several servers", "Give --prometheus the address of each server")
	}
	s.waitCount("work_total", scrapes-(gapTo-gapFrom))
	expect.Equal(t, "the gap", s.listedGaps(), "open")

	expectOutput(t, refill("--prometheus", startBalancer(t, "http", s.a), "--prometheus", s.a.url, "--prometheus", s.b.url), 0,
		"Sent 80 samples", "The storage is complete.")
	s.waitCount("work_total", scrapes)
}

// The pair lab is replaced by an empty server, which has a password.
func TestGroupWithItsOwnLoginAndWithoutItsDatabase(t *testing.T) {
	t.Parallel()
	to := startPrometheusStorage(t)
	s := &scene{rig: newRigWithoutPast(t, to, to.queryableAs("lts"))}
	s.addTarget("app", "host")
	s.fillServers(always, always)
	s.store("a", always)
	dir, config, node := t.TempDir(), s.configOf("a"), s.Nodes[0]
	config["global"] = harness.Map{"external_labels": harness.Map{"cluster": "lab", "__replica__": "a"}}
	webFile := writeJSON(t, dir, "web.yml", harness.Map{})
	lab := startServer(t, "lab", "", config, "--web.config.file="+webFile)
	hash := expect.Value(bcrypt.GenerateFromPassword([]byte("sesame"), bcrypt.MinCost))
	writeJSON(t, dir, "web.yml", harness.Map{"basic_auth_users": harness.Map{"reader": string(hash)}})

	node.Set("verify", "prometheus", []string{lab.url, s.a.url, s.b.url})
	node.Reload()
	expectOutput(t, node.Command("verify", "--since", "2h"), 1, "Skipped a server: "+lab.url+" requires credentials",
		"(group shop, tenant team)", "This run is partial")

	login := writeJSON(t, dir, "lab.yml", harness.Map{"basic_auth": harness.Map{"username": "reader", "password": "sesame"}})
	node.Set("verify", "prometheus", []harness.Map{{"url": lab.url, "http_config": login}, {"url": s.a.url}, {"url": s.b.url}})
	node.Reload()
	for _, command := range []string{"verify", "refill"} {
		output := strings.Split(strings.TrimSpace(node.Must(command, "--since", "2h")), "\n")
		expect.Equal(t, "the last line", output[len(output)-1], "It does not cover 1 group with nothing to compare: team/lab.")
	}
}
