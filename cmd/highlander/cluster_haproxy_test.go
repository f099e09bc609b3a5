package main

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

func TestClusterInitWritesTheShippedHAProxyRules(t *testing.T) {
	shipped := string(expect.Value(os.ReadFile("../../scripts/haproxy.cfg")))
	shipped = regexp.MustCompile(`"\$\{HIGHLANDER_(\d)\}"`).ReplaceAllString(shipped, "10.0.0.$1:6745")
	shipped = strings.NewReplacer(`"${HIGHLANDER_BIND}"`, "127.0.0.1:6747", `"${HAPROXY_STATS}"`, "127.0.0.1:6748").Replace(shipped)
	t.Chdir(t.TempDir())
	p := newTestProgram()
	p.check(t, "cluster init n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3", exitDone, "enable --now highlander-haproxy")
	first := regexp.MustCompile(`- url: (\S+)`).FindStringSubmatch(p.out.String())[1]
	expect.Equal(t, "the first entry", first, "http://127.0.0.1:6747/api/v1/write?highlander_group=prod&highlander_source=a")
	_, want, _ := strings.Cut(shipped, "maxconn")
	_, got, _ := strings.Cut(readTree(t)["haproxy.cfg"], "maxconn")
	expect.Equal(t, "rules", got, want)
}

func TestAddedNodeGetsItsLinesInHAProxy(t *testing.T) {
	t.Chdir(t.TempDir())
	p := newTestProgram()
	p.check(t, threeNodes, exitDone)
	p.check(t, "cluster init n4=10.0.0.4", exitDone, "systemctl reload highlander-haproxy")
	expect.Equal(t, "lines", strings.Count(readTree(t)["haproxy.cfg"], "\tserver n4 10.0.0.4:6745\n"), 3)

	expect.NoError(t, os.Remove("haproxy.cfg")) // as in a directory of release 1.7.0
	p.check(t, "cluster init n5=10.0.0.5", exitDone, "Wrote n5/ and haproxy.cfg.")
	const servers = "\tserver n1 10.0.0.1:6745\n\tserver n2 n2.example:6745\n" +
		"\tserver n2:dns n2.example:6745 resolvers dns init-addr none resolve-prefer ipv4 resolve-opts allow-dup-ip\n" +
		"\tserver n3 [fd00::3]:6745\n" +
		"\tserver n4 10.0.0.4:6745\n\tserver n5 10.0.0.5:6745\n"
	expect.Equal(t, "backends with all nodes", strings.Count(readTree(t)["haproxy.cfg"], servers), 3)
}

func TestHAProxyAvoidsThePortsOfNodes(t *testing.T) {
	t.Chdir(t.TempDir())
	newTestProgram().check(t, "cluster init n1=127.0.0.1:6748 n2=127.0.0.1:6751", exitDone, "- url: http://127.0.0.1:6749/")
	expect.Equal(t, "the port for statistics", strings.Contains(readTree(t)["haproxy.cfg"], "bind 127.0.0.1:6752\n"), true)
}

func TestAddedNodeListsTheFilesToCopy(t *testing.T) {
	t.Chdir(t.TempDir())
	p := newTestProgram()
	p.check(t, "cluster init n1=10.0.0.1 --remote-write.url http://lts.example/api/v1/write", exitDone)
	const login = "name: lts\n    basic_auth: {username: u, password_file: /etc/highlander/lts.password}"
	edited := strings.Replace(readTree(t)["n1/highlander.yml"], "name: lts", login, 1)
	expect.NoError(t, os.WriteFile("n1/highlander.yml", []byte(edited), 0o600))
	p.check(t, "cluster init n2=n2.example", exitDone, "were not copied", "    /etc/highlander/lts.password\n")
	expect.Equal(t, "DNS lines", strings.Count(readTree(t)["haproxy.cfg"], "\tserver n2:dns n2.example:6745 "), 3)
	expect.Equal(t, "resolvers", strings.Count(readTree(t)["haproxy.cfg"], "\nresolvers dns\n"), 1)
}

func TestRepeatedInitWritesAMissingHAProxyFile(t *testing.T) {
	t.Chdir(t.TempDir())
	p := newTestProgram()
	p.check(t, threeNodes, exitDone)
	want := readTree(t)["haproxy.cfg"]
	expect.NoError(t, os.Remove("haproxy.cfg"))
	p.check(t, threeNodes, exitDone, "wrote only haproxy.cfg")
	expect.Equal(t, "the new file", readTree(t)["haproxy.cfg"], want)
}
