package main

import (
	"maps"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

func TestMovedNodeChangesOnlyItsAddress(t *testing.T) {
	for _, node := range []struct{ name, host string }{{"a", "10.0.0.1"}, {"b", "10.0.0.2"}} { // a is a witness
		t.Chdir(t.TempDir())
		p := newTestProgram()
		p.check(t, withWitness, exitDone)
		edit := strings.NewReplacer(":6745\n", ":6745   # rack 7\r\n", ":6746\n", ":6746   # größer\r\n", "\n", "\r\n\r\n")
		for _, path := range []string{"haproxy.cfg", "b/highlander.yml"} {
			write(t, path, edit.Replace(readTree(t)[path]))
		}
		expect.NoError(t, os.Remove("ca.key"))
		before := readTree(t)
		p.check(t, "cluster init --move "+node.name+"=10.0.0.9", exitDone, "scp -r "+node.name+" 10.0.0.9:")
		for path, content := range readTree(t) {
			expect.Equal(t, path, content, strings.ReplaceAll(before[path], node.host+":", "10.0.0.9:"))
		}
		p.check(t, "cluster init --move "+node.name+"=10.0.0.9", exitDone, "nothing was changed")
	}
}

func TestUpdatesKeepTheStyleOfJoin(t *testing.T) {
	join := regexp.MustCompile(`  join:\n(    - .*\n)+`)
	for _, style := range [][2]string{
		{"  join: [10.0.0.1:6746, '10.0.0.2:6746', 10.0.0.3:6746] # all\n",
			"  join: [10.0.0.1:6746, \"[fd00::3]:6746\", \"10.0.0.4:6746\"] # all\n"},
		{"  join:\n  - 10.0.0.1:6746\n  - 10.0.0.2:6746 # old\n  - 10.0.0.3:6746 # far\n",
			"  join:\n  - 10.0.0.1:6746\n  # old\n  - \"[fd00::3]:6746\" # far\n  - \"10.0.0.4:6746\"\n"},
	} {
		t.Chdir(t.TempDir())
		p := newTestProgram()
		p.check(t, "cluster init a=10.0.0.1 b=10.0.0.2 c=10.0.0.3", exitDone)
		before := readTree(t)
		write(t, "a/highlander.yml", join.ReplaceAllString(before["a/highlander.yml"], style[0]))
		p.check(t, "cluster init --remove b", exitDone, "Renamed b/ to b.removed/.")
		p.check(t, "cluster init --remove b", exitDone, "nothing was changed")
		p.check(t, "cluster init --move c=fd00::3 d=10.0.0.4", exitDone)
		after := readTree(t)
		expect.Equal(t, "file", after["a/highlander.yml"], join.ReplaceAllString(before["a/highlander.yml"], style[1]))
		expect.Equal(t, "key", after["b.removed/b.key"], before["b/b.key"])
		expect.Equal(t, "lines of b", strings.Count(after["haproxy.cfg"], "server b "), 0)
	}
}

func TestClusterShrinksToOneNodeAndGrowsAgain(t *testing.T) {
	t.Chdir(t.TempDir())
	p := newTestProgram()
	p.check(t, "cluster init n1=10.0.0.1", exitDone)
	proxy := readTree(t)["haproxy.cfg"]
	for range 2 {
		p.check(t, "cluster init n2=10.0.0.2 n3=10.0.0.3", exitDone)
		p.check(t, "config check n1/highlander.yml", exitDone, "3 nodes")
		p.check(t, "cluster init --remove n2 --remove n3", exitDone)
		expect.Equal(t, "join", len(configOfNode(t, "n1").Cluster.Join), 0)
		expect.Equal(t, "haproxy.cfg", readTree(t)["haproxy.cfg"], proxy)
	}
}

func TestFileWithOtherEditsIsLeftToTheOperator(t *testing.T) {
	for _, c := range []struct{ path, old, edit, arguments, want string }{
		{"haproxy.cfg", "10.0.0.2:6745", "10.0.0.2:6745 ssl", "d=10.0.0.4", "    server d 10.0.0.4:6745\n"},
		{"haproxy.cfg", "10.0.0.2:6745", "192.0.2.2:6745", "--move b=10.0.0.9", "    server b 10.0.0.9:6745\n"},
		{"haproxy.cfg", "server b ", "server second ", "--remove b", "Delete the lines of b"},
		{"haproxy.cfg", "backend nodes", "backend all", "d=10.0.0.4", "all three backends"},
		{"c/highlander.yml", "- 10.0.0.2", "- &b 10.0.0.2", "--move b=10.0.0.9", `cluster.join: ["10.0.0.1:6746", "10.0.0.9:6746", `},
	} {
		t.Chdir(t.TempDir())
		p := newTestProgram()
		p.check(t, withWitness, exitDone)
		edited := strings.ReplaceAll(readTree(t)[c.path], c.old, c.edit)
		write(t, c.path, edited)
		p.check(t, "cluster init "+c.arguments, exitDone, c.path+" was NOT changed", c.want)
		expect.Equal(t, c.edit, readTree(t)[c.path], edited)
	}
}

func TestWrongMovesAndRemovalsChangeNothing(t *testing.T) {
	t.Chdir(t.TempDir())
	p := newTestProgram()
	p.check(t, withWitness, exitDone)
	before := readTree(t)
	for arguments, want := range map[string]string{
		"--move x=10.0.0.9":                   `got "x"`,
		"--move b":                            "expected NAME=HOST",
		"--move b=10.0.0.3":                   "c is already on that host",
		"--move b=127.0.0.1":                  "loopback",
		"--move b=10.0.0.8 --move b=10.0.0.9": "one new address",
		"--remove x":                          `got "x"`,
		"--remove b --remove c":               "at least one full node",
		"--remove b b=10.0.0.9":               "removed and added",
	} {
		p.check(t, "cluster init "+arguments, exitUsage, want)
		expect.Equal(t, arguments+": files are the same", maps.Equal(readTree(t), before), true)
	}
}

func TestJoinKeepsTheOperatorsNameForANode(t *testing.T) {
	t.Chdir(t.TempDir())
	p := newTestProgram()
	p.check(t, "cluster init a=10.0.0.1 b=10.0.0.2 c=10.0.0.3", exitDone)
	write(t, "a/highlander.yml", strings.ReplaceAll(readTree(t)["a/highlander.yml"], "10.0.0.2", "b.example"))
	p.check(t, "cluster init --move c=10.0.0.9", exitDone, "also lists b.example:6746")
	expect.Equal(t, "join", strings.Join(configOfNode(t, "a").Cluster.Join, " "), "10.0.0.1:6746 b.example:6746 10.0.0.9:6746")
}

func TestMovePrintsTheLineOfVerifyPrometheus(t *testing.T) {
	t.Chdir(t.TempDir())
	newTestProgram().check(t, "cluster init a=10.0.0.1 b=10.0.0.2 c=10.0.0.3", exitDone)
	const verify = "verify: {prometheus: ['http://10.0.0.2:9090/p', 'http://10.0.0.21:9090'], query_url: 'http://lts'}\n"
	for _, path := range []string{"a/highlander.yml", "b/highlander.yml"} {
		write(t, path, readTree(t)[path]+verify)
	}
	p := newTestProgram()
	p.check(t, "cluster init --move c=10.0.0.8", exitDone)
	expect.Equal(t, "lines after the move of another machine", strings.Count(p.out.String(), "verify.prometheus"), 0)
	p.check(t, "cluster init --move b=fd00::2", exitDone,
		"set this key in a/highlander.yml and b/highlander.yml:\n"+
			`    verify.prometheus: ["http://[fd00::2]:9090/p", "http://10.0.0.21:9090"]`)
	expect.Equal(t, "the key is left as it is", strings.HasSuffix(readTree(t)["a/highlander.yml"], verify), true)
}
