package main

import (
	"maps"
	"os"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
)

const withWitness = "cluster init a=10.0.0.1 b=10.0.0.2 c=10.0.0.3 --witness a --remote-write.url http://lts.example/w"

func configOfNode(t *testing.T, name string) config.Config {
	t.Helper()
	cfg, _, err := config.Load(name+"/highlander.yml", nil)
	expect.NoError(t, err)
	return cfg
}

func TestClusterInitWithAWitness(t *testing.T) {
	t.Chdir(t.TempDir())
	p := newTestProgram()
	p.check(t, withWitness, exitDone, "a is a witness. It never delivers, so it needs no credentials",
		"scp -r a 10.0.0.1:")
	a, b := configOfNode(t, "a"), configOfNode(t, "b")
	expect.Equal(t, "witnesses", [2]bool{a.Node.Witness, b.Node.Witness}, [2]bool{true, false})
	expect.Equal(t, "hash", a.Hash(), b.Hash())

	proxy := readTree(t)["haproxy.cfg"]
	leaders, others, _ := strings.Cut(proxy, "\nbackend nodes\n")
	expect.Equal(t, "lines of the witness for the leader", strings.Count(leaders, "server a "), 0)
	expect.Equal(t, "lines of the witness for forwarding", strings.Count(others, "\tserver a 10.0.0.1:6745\n"), 1)
	expect.Equal(t, "lines of a full node", strings.Count(proxy, "server b "), 3)

	p.check(t, withWitness, exitDone, "nothing was changed")
	expect.NoError(t, os.Remove("haproxy.cfg"))
	p.check(t, "cluster init b=10.0.0.2", exitDone, "wrote only haproxy.cfg")
	expect.Equal(t, "the file without --witness", readTree(t)["haproxy.cfg"], proxy)
}

func TestAddedNodesGetTheirOwnRole(t *testing.T) {
	t.Chdir(t.TempDir())
	p := newTestProgram()
	p.check(t, withWitness, exitDone)
	write(t, "b/highlander.yml", strings.NewReplacer(
		"storage:", "storage:\n  max_bytes: 500GiB",
		"name: lts\n    url", "name: lts\n    basic_auth: {username: u, password_file: /lts.password}\n    url",
	).Replace(readTree(t)["b/highlander.yml"]))

	p.check(t, "cluster init d=10.0.0.4 e=10.0.0.5 --witness d", exitDone, "    /lts.password\n", "have paths")
	proxy := readTree(t)["haproxy.cfg"]
	expect.Equal(t, "lines", [2]int{strings.Count(proxy, "server d "), strings.Count(proxy, "server e ")}, [2]int{1, 3})
	d, e := configOfNode(t, "d"), configOfNode(t, "e")
	expect.Equal(t, "witnesses", [2]bool{d.Node.Witness, e.Node.Witness}, [2]bool{true, false})
	expect.Equal(t, "limits", [2]config.Bytes{d.Storage.MaxBytes, e.Storage.MaxBytes}, [2]config.Bytes{0, 500 << 30})
	logins := [2]bool{d.RemoteWrite[0].HTTP.BasicAuth != nil, e.RemoteWrite[0].HTTP.BasicAuth != nil}
	expect.Equal(t, "credentials", logins, [2]bool{false, true})

	expect.NoError(t, os.RemoveAll("d"))
	p.check(t, "cluster init d=10.0.0.4 --witness d", exitDone)
	expect.Equal(t, "haproxy.cfg", readTree(t)["haproxy.cfg"], proxy)
	for _, unwanted := range []string{"lts.password", "three backends", "paths"} {
		expect.Equal(t, unwanted+" in the steps for a witness", strings.Contains(p.out.String(), unwanted), false)
	}

	for _, full := range []string{"b", "c", "e"} {
		expect.NoError(t, os.RemoveAll(full))
	}
	p.check(t, "cluster init b=10.0.0.2", exitDone)
	expect.Equal(t, "a copy of a witness's file is a witness", configOfNode(t, "b").Node.Witness, false)
}

func TestClusterInitRefusesWrongWitnesses(t *testing.T) {
	t.Chdir(t.TempDir())
	p := newTestProgram()
	refused := func(line, want string) {
		t.Helper()
		before := readTree(t)
		p.check(t, line, exitUsage, want)
		expect.Equal(t, line+": files are the same", maps.Equal(readTree(t), before), true)
	}
	refused(withWitness+" --witness d", `--witness: expected the name of a node (a, b and c), got "d"`)
	refused(withWitness+" --witness b", "expected more full nodes than witnesses, got 1 and 2")
	refused("cluster init a=10.0.0.1 b=10.0.0.2 --witness b", "got 1 and 1")
	refused("cluster init a=10.0.0.1 --witness a", "got 0 and 1")
	p.check(t, withWitness, exitDone)
	refused(withWitness+" --witness b", "b is a full node; to replace it with a witness, use --remove first")
	refused("cluster init d=10.0.0.4 --witness d", "got 2 and 2")
}

func TestStatusShowsWitnesses(t *testing.T) {
	a := newFakeAdmin(t)
	a.answers["GET /v1/status"] = api.Document{Cluster: api.ClusterStatus{Leader: "n1", Nodes: []api.MemberStatus{
		{ID: "n1", UUID: "1", Voter: true, Reachable: true},
		{ID: "n2", UUID: "2", Voter: true, Reachable: true, Witness: true},
		{ID: "n3", UUID: "3", Voter: true, Witness: true},
		{ID: "n4", UUID: "4", Reachable: true, Witness: true},
	}}}
	for _, command := range []string{"status", "cluster status"} {
		_, out, _ := a.do(strings.Fields(command)...)
		out = strings.Join(strings.Fields(out), " ")
		for _, want := range []string{"n1 leader ", "n2 witness ", "n3 witness, unreachable ", "n4 witness, joining "} {
			expect.Equal(t, want+" in "+out, strings.Contains(out, want), true)
		}
	}
}
