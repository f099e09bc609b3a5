package main

import (
	"crypto/tls"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

const threeNodes = "cluster init n1=10.0.0.1 n2=n2.example:7000 n3=fd00::3 --remote-write.url http://lts.example/w"

// readTree returns the content of each file below the working directory. Only its owner may read it.
func readTree(t *testing.T) map[string]string {
	t.Helper()
	files := map[string]string{}
	expect.NoError(t, filepath.WalkDir(".", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			files[path] = string(expect.Value(os.ReadFile(path)))
			expect.Equal(t, "mode of "+path, expect.Value(entry.Info()).Mode(), 0o600)
		}
		return err
	}))
	return files
}

func TestClusterInit(t *testing.T) {
	t.Chdir(t.TempDir())
	p := newTestProgram()
	p.check(t, threeNodes, exitDone)
	said := p.out.String()
	for _, want := range []string{
		"scp -r n1 haproxy.cfg for-prometheus 10.0.0.1:\n", "scp -r n3 haproxy.cfg for-prometheus '[fd00::3]:'",
		"-t /etc/highlander n2/* &&",
	} {
		expect.Equal(t, want+" in "+said, strings.Contains(said, want), true)
	}
	expect.Equal(t, "warnings", p.errOut.String(), "")
	expect.Equal(t, "files", len(readTree(t)), 4+3*4)

	// A folder works wherever it is copied to.
	for _, name := range []string{"n1", "n2", "n3"} {
		moved := filepath.Join(t.TempDir(), "etc")
		expect.NoError(t, os.CopyFS(moved, os.DirFS(name)))
		p.check(t, "config check "+moved+"/highlander.yml", exitDone, "3 nodes, 1 destination, TLS until")
	}

	// A later node gets the settings that the first one has by then.
	edited := readTree(t)["n1/highlander.yml"] + "sources: {max_lag: 5m}\n"
	expect.NoError(t, os.WriteFile("n1/highlander.yml", []byte(edited), 0o600))
	before := readTree(t)
	p.check(t, threeNodes+" n4=10.0.0.4", exitDone, "Wrote n4/.",
		"Updated for-prometheus/nodes.yml, haproxy.cfg, n1/highlander.yml, n2/highlander.yml and n3/highlander.yml.")
	p.check(t, "cluster init n5=10.0.0.5", exitDone, "Wrote n5/.")
	p.check(t, "config check n5/highlander.yml", exitDone, "5 nodes, 1 destination")
	after := readTree(t)
	for path, content := range before {
		added := regexp.MustCompile(`.*10\.0\.0\.[45]:.*\n`)
		expect.Equal(t, path, added.ReplaceAllString(after[path], ""), content)
	}
	n1, _, _ := config.Load("n1/highlander.yml", nil)
	n5, _, _ := config.Load("n5/highlander.yml", nil)
	expect.Equal(t, "hash", n5.Hash(), n1.Hash())
	expect.Equal(t, "own settings", n5.Node.ID+" "+n5.Cluster.TLS.KeyFile, "n5 n5/n5.key")
	expect.Equal(t, "CA", after["n5/ca.crt"], after["n1/ca.crt"])
}

func TestClusterInitChangesNothingAfterAnError(t *testing.T) {
	t.Chdir(t.TempDir())
	p := newTestProgram()
	refused := func(arguments string, status int, want string) {
		t.Helper()
		before := readTree(t)
		p.check(t, "cluster init "+arguments, status, want)
		expect.Equal(t, arguments+": files are the same", maps.Equal(readTree(t), before), true)
	}
	for arguments, want := range map[string]string{
		"":                                   "argument NAME=HOST... is missing",
		"10.0.0.1":                           "expected NAME=HOST",
		"n1=10.0.0.256":                      "expected NAME=HOST",
		"n1=http://10.0.0.1":                 "expected a port",
		"n1=0.0.0.0":                         "an address that the other nodes can dial",
		"../n1=10.0.0.1":                     "node.id: expected",
		"ca=10.0.0.1":                        "this name is reserved for the CA",
		"haproxy.cfg=10.0.0.1":               "reserved for the HAProxy configuration",
		"n1=10.0.0.1 n1=10.0.0.2":            "there is a node n1",
		"n1=10.0.0.1 n2=10.0.0.1":            "a machine for each node",
		"n1=10.0.0.1 n2=127.0.0.1":           "loopback addresses for all nodes or for none",
		"n1=10.0.0.1 --remote-write.url lts": "expected a URL",
	} {
		refused(arguments, exitUsage, want)
	}
	expect.NoError(t, os.Mkdir("taken", 0o700))
	refused("n1=10.0.0.1 taken=10.0.0.2", exitFailed, "taken exists")
	expect.NoError(t, os.WriteFile("haproxy.cfg", nil, 0o600))
	refused("n1=10.0.0.1", exitFailed, "haproxy.cfg exists, and is not for these nodes")
	expect.NoError(t, os.Remove("haproxy.cfg"))
	p.check(t, threeNodes, exitDone)
	refused("n1=10.0.0.1", exitDone, "already exist; nothing was changed")
	refused(strings.TrimPrefix(threeNodes, "cluster init "), exitDone, "already exist; nothing was changed")
	refused("n1=10.0.0.9", exitUsage, "there is a node n1 at 10.0.0.1:6746")
	refused("n4=10.0.0.4 --remote-write.url http://other/w", exitUsage, "node n1 has other destinations")
	p.check(t, "tls ca --force", exitDone)
	refused("n4=10.0.0.4", exitFailed, "node n1 has a different CA")
	expect.NoError(t, os.Remove("ca.key"))
	refused("n4=10.0.0.4", exitFailed, "expected the cluster's CA")
	expect.NoError(t, os.Remove("n1/n1.key"))
	refused("n1=10.0.0.1", exitFailed, "the folder of n1 is incomplete")
}

func TestClusterInitFollowsTheManual(t *testing.T) {
	t.Chdir(t.TempDir())
	p := newTestProgram()
	p.check(t, threeNodes+" --remote-write.url http://second/w", exitDone, "write?highlander_group=prod&highlander_source=a")
	n1, _, _ := config.Load("n1/highlander.yml", nil)
	expect.Equal(t, "destinations", n1.RemoteWrite[0].Name+" "+n1.RemoteWrite[1].Name, "lts lts-2")

	before := readTree(t)
	p.check(t, "tls node n2 --force", exitDone, "renewed the certificate in n2")
	expect.Equal(t, "the folder's certificate is new", readTree(t)["n2/n2.crt"] != before["n2/n2.crt"], true)
	expect.NoError(t, expect.Value(tls.LoadX509KeyPair("n2/n2.crt", "n2/n2.key")).Leaf.VerifyHostname("n2.example"))

	p.check(t, "tls ca --force", exitDone)
	p.check(t, "tls node n2 --force", exitDone)
	p.check(t, "config check n2/highlander.yml", exitDone)
	expect.Equal(t, "the folder still has the old CA", strings.Contains(readTree(t)["n2/ca.crt"], before["ca.crt"]), true)
}

func TestLimitsOfNodesAndDestinationsAreChecked(t *testing.T) {
	t.Chdir(t.TempDir())
	expect.Equal(t, "limit of destinations", config.DestinationsMax, fsm.DestinationsMax)
	var nodes, join, flags, destinations string
	for i := range 10 {
		nodes, join = nodes+fmt.Sprintf(" n%d=10.0.0.1%[1]d", i), join+fmt.Sprintf("'127.0.0.1:%d',", 6746+i)
	}
	for i := range 257 {
		flags += fmt.Sprintf(" --remote-write.url http://lts%d/w", i)
		destinations += fmt.Sprintf("{name: d%d, url: 'http://lts%[1]d/w'},", i)
	}
	p := newTestProgram()
	p.check(t, "cluster init"+nodes, exitUsage, "at most 9 nodes, got 10")
	p.check(t, "cluster init n1=10.0.0.1"+flags, exitUsage, "at most 256 destinations, got 257")
	expect.Equal(t, "files", len(readTree(t)), 0)
	write(t, "h.yml", "cluster: {join: ["+join+"]}\nremote_write: ["+destinations+"]")
	p.check(t, "config check h.yml", exitFailed, "at most 9 nodes, got 10", "at most 256 destinations, got 257")
}

func TestClusterInitPrintsOnlyTheEntryForHAProxy(t *testing.T) {
	t.Chdir(t.TempDir())
	p := newTestProgram()
	p.check(t, "cluster init n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3 --remote-write.url http://lts/w", exitDone,
		"- url: http://127.0.0.1:6747/api/v1/write?", "docs/clusters.md#one-remote_write-entry-for-each-node")
	expect.Equal(t, "entries", strings.Count(p.out.String(), "- url:"), 1)
}
