package main

import (
	"crypto/tls"
	"crypto/x509"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
)

const (
	fromBase = "cluster init n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3 --base own/highlander.yml"
	baseFile = `# our site
remote_write:
  - <<: &common
      basic_auth: {username: east, password_file: /etc/highlander/lts.password}
    name: lts
    url: https://lts.example/w
    tls_config: {ca_file: certs/ca.crt}
  - <<: *common
    name: second # formerly https://u:hunter2-comment@second.example/w
    url: https://second.example/w?token=hunter2-url
    http_headers: {X-Key: {files: [.key]}}
    headers: {X-Scope-OrgID: hunter2-header, key_file: no path}
verify:
  prometheus: [http://a:9090]
  destination: lts
  query_url: https://lts.example
  query_http_config: query/query.yml
  every: 24h
`
)

// startWithBase changes to a new directory, whose folder own has baseFile and the files that it refers to.
func startWithBase(t *testing.T) *testProgram {
	t.Chdir(t.TempDir())
	p := newTestProgram()
	p.check(t, "tls ca --dir own/certs", exitDone)
	expect.NoError(t, os.Mkdir("own/query", 0o700))
	for path, content := range map[string]string{
		"highlander.yml": baseFile, "lts.password": "hunter2-write", ".key": "hunter2-key",
		"query/query.yml": "basic_auth: {username: east, password_file: lts.password}", "query/lts.password": "hunter2-read",
	} {
		expect.NoError(t, os.WriteFile("own/"+path, []byte(content), 0o600))
	}
	return p
}

// installFolder copies the files of a folder as `install NAME/*` does, and returns the configuration there.
func installFolder(t *testing.T, name string) config.Config {
	t.Helper()
	dir := t.TempDir()
	for _, path := range expect.Value(filepath.Glob(name + "/[^.]*")) {
		write(t, filepath.Join(dir, filepath.Base(path)), string(expect.Value(os.ReadFile(path))))
	}
	newTestProgram().check(t, "config check "+dir+"/highlander.yml", exitDone)
	return configOfNode(t, dir)
}

func expectStorageFiles(t *testing.T, name string) {
	t.Helper()
	read := func(path string) string { return string(expect.Value(os.ReadFile(path))) }
	cfg := installFolder(t, name)
	first, second := cfg.RemoteWrite[0].HTTP, cfg.RemoteWrite[1].HTTP
	expect.Equal(t, "passwords", read(first.BasicAuth.PasswordFile)+read(second.BasicAuth.PasswordFile),
		strings.Repeat(read("own/lts.password"), 2))
	expect.Equal(t, "the storage's CA", read(first.TLSConfig.CAFile), read("own/certs/ca.crt"))
	expect.Equal(t, "header", read(second.HTTPHeaders.Headers["X-Key"].Files[0]), "hunter2-key")
	_, password, _ := strings.Cut(strings.TrimRight(read(cfg.Verify.QueryHTTPConfig), "}\n"), "password_file: ")
	expect.Equal(t, "password for queries", read(filepath.Join(name, password)), "hunter2-read")
}

func expectNoChange(t *testing.T, line string, status int, want string) {
	t.Helper()
	before := readTree(t)
	newTestProgram().check(t, line, status, want)
	expect.Equal(t, line+": files are the same", maps.Equal(readTree(t), before), true)
}

func TestEachFolderGetsTheFilesOfTheBase(t *testing.T) {
	p := startWithBase(t)
	p.check(t, fromBase, exitDone)
	expect.Equal(t, "warnings", p.errOut.String(), "")
	expectNoChange(t, fromBase, exitDone, "nothing was changed")
	p.check(t, "cluster init n4=10.0.0.4", exitDone)
	p.check(t, "cluster init n5=10.0.0.5 --base own/highlander.yml", exitDone, "Wrote n5/.")
	for _, name := range []string{"n1", "n3", "n4", "n5"} {
		expectStorageFiles(t, name)
		expect.Equal(t, "comment", strings.Count(readTree(t)[name+"/highlander.yml"], "# our site\n"), 1)
	}
	p.check(t, "cluster init --remove n1 --move n2=10.0.0.9", exitDone)
	expectNoChange(t, "cluster init --base own/highlander.yml", exitDone, "nothing was changed")
	expect.Equal(t, "targets", readTree(t)["for-prometheus/nodes.yml"],
		"- targets:\n"+`    - "10.0.0.9:6745"
    - "10.0.0.3:6745"
    - "10.0.0.4:6745"
    - "10.0.0.5:6745"
`)
}

func TestChangedBaseReachesEveryFolder(t *testing.T) {
	p := startWithBase(t)
	p.check(t, fromBase+" --secure", exitDone)
	write(t, "own/highlander.yml", baseFile+"sources: {max_lag: 5m}\n")
	write(t, "own/lts.password", "new")
	write(t, "web.yml", strings.Replace(readTree(t)["web.yml"], "prometheus.1", "prometheus.2", 1))
	p.check(t, "tls node web --dir web --force", exitDone)
	p.check(t, "cluster init --base own/highlander.yml", exitDone, "n2/lts.password", "config reload")
	for _, name := range []string{"n1", "n2", "n3"} {
		expectStorageFiles(t, name)
		cfg, files := configOfNode(t, name), readTree(t)
		expect.Equal(t, "settings", cfg.Sources.MaxLag.String()+" "+cfg.Web.ConfigFile, "5m "+name+"/web.yml")
		expect.Equal(t, "web files", files[name+"/web.yml"]+files[name+"/web.crt"], files["web.yml"]+files["web/web.crt"])
	}
}

func TestWitnessGetsNoCredentialsOfTheStorage(t *testing.T) {
	p := startWithBase(t)
	p.check(t, fromBase+" --witness n1 --secure", exitDone)
	p.check(t, "cluster init n4=10.0.0.4 n5=10.0.0.5 --witness n5", exitDone)
	p.check(t, "cluster init a=10.0.0.1 b=10.0.0.2 n1=10.0.0.3 --witness n1 --dir flags "+
		"--remote-write.url https://u:hunter2@lts.example/w", exitDone)
	expectStorageFiles(t, "n4")
	for _, witness := range []string{"n1", "n5", "flags/n1"} {
		expect.Equal(t, "role of "+witness, installFolder(t, witness).Node.Witness, true)
		for path, content := range readTree(t) {
			expect.Equal(t, "a secret in "+path, filepath.Dir(path) == witness && strings.Contains(content, "hunter2"), false)
		}
	}
}

func TestNewWitnessNeedsNoVariableOfAURL(t *testing.T) {
	p := startWithBase(t)
	p.check(t, "cluster init n1=10.0.0.1 n2=10.0.0.2 --remote-write.url https://lts.example/w", exitDone)
	write(t, "n1/highlander.yml", strings.Replace(readTree(t)["n1/highlander.yml"], "lts.example", "u:hunter2@${HOST}", 1))
	p.check(t, "cluster init n3=10.0.0.3 --witness n3", exitDone)
	installFolder(t, "n3")
	file := readTree(t)["n3/highlander.yml"]
	expect.Equal(t, file, strings.Contains(file, "hunter2") || strings.Contains(file, "${"), false)
}

func TestSettingsOfTheBaseThatAreReplacedAreNamed(t *testing.T) {
	p := startWithBase(t)
	write(t, "own/highlander.yml", baseFile+"storage: {path: /data}\nweb: {listen_address: '10.0.0.1:9201'}\n")
	p.check(t, fromBase, exitDone)
	warning := p.errOut.String()
	expect.Equal(t, warning, strings.Contains(warning, "storage.path") && strings.Contains(warning, "web.listen_address"), true)
}

func TestBaseWithoutDestinationsOrWithTheKeysOfAnotherNode(t *testing.T) {
	for _, base := range []string{"", "{}", "remote_write: []", "node: {id: old, witness: true}\n" +
		"cluster: {join: ['127.0.0.1:6746', 'b:1'], tls: {ca_file: x.crt, cert_file: y.crt, key_file: y.key}}"} {
		t.Chdir(t.TempDir())
		write(t, "h.yml", base)
		p := newTestProgram()
		p.check(t, "cluster init n1=10.0.0.1 --base h.yml --secure", exitDone, "there is no destination")
		n1 := installFolder(t, "n1")
		expect.Equal(t, base+": n1 is a full node on its own", n1.Node.Witness || len(n1.Cluster.Join) > 0, false)
		p.check(t, "cluster init n2=10.0.0.2 n3=10.0.0.3 --witness n3 --base h.yml", exitDone)
		expect.Equal(t, base+": n3 is a witness", installFolder(t, "n3").Node.Witness, true)
	}
}

func TestWrongBaseOrSecureChangesNothing(t *testing.T) {
	p := startWithBase(t)
	write(t, "bad.yml", "\nstorage: {when_full: maybe}")
	write(t, "lost.yml", "remote_write: [{url: 'http://lts/w', bearer_token_file: lost.token}]")
	write(t, "own-web.yml", "web: {config_file: web.yml}")
	write(t, "web.yml", "{}")
	for _, path := range []string{"bad.yml", "lost.yml", "own-web.yml", "web.yml"} {
		expect.NoError(t, os.Chmod(path, 0o600))
	}
	const one = "cluster init n1=10.0.0.1 "
	expectNoChange(t, one+"--base none.yml", exitFailed, "none.yml")
	expectNoChange(t, one+"--base bad.yml", exitFailed, "bad.yml:2")
	expectNoChange(t, one+"--base lost.yml", exitFailed, "bearer_token_file: open lost.token")
	expectNoChange(t, one+"--secure", exitFailed, "web.yml exists")
	expectNoChange(t, one+"--base own-web.yml --secure", exitUsage, "without web.config_file")
	expectNoChange(t, one+"web=10.0.0.2 --secure", exitUsage, "reserved")
	expectNoChange(t, fromBase+" --remote-write.url http://lts/w", exitUsage, "in the file of --base")
	expectNoChange(t, "cluster init --base own/highlander.yml", exitUsage, "NAME=HOST... is missing")
	p.check(t, one, exitDone)
	expectNoChange(t, fromBase, exitFailed, "would lose its edits")
	expectNoChange(t, one+"--secure", exitUsage, "for an existing cluster, see docs/")
}

// expectWebCertificate checks a node's certificate as its clients do. The cluster's CA must not have signed it.
func expectWebCertificate(t *testing.T, node string, hosts ...string) {
	t.Helper()
	leaf := expect.Value(tls.LoadX509KeyPair(node+"/web.crt", node+"/web.key")).Leaf
	roots := x509.NewCertPool()
	roots.AddCert(readCertificates("web/ca.crt")[0])
	for _, host := range hosts {
		_, err := leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: host, CurrentTime: leaf.NotBefore})
		expect.NoError(t, err)
	}
	expect.Equal(t, "signed by the cluster's CA", leaf.CheckSignatureFrom(readCertificates("ca.crt")[0]) == nil, false)
}

func TestSecureWritesCertificateAndLogins(t *testing.T) {
	t.Chdir(t.TempDir())
	p := newTestProgram()
	p.check(t, threeNodes+" --secure", exitDone, "scheme: https", "haproxy.cfg for-prometheus/web-ca.crt &&")
	files := readTree(t)
	users := expect.Value(config.ParseWebFile([]byte(files["n2/web.yml"]))).Users
	for _, user := range []string{"prometheus.1", "monitor"} {
		password := strings.TrimSpace(files["for-prometheus/"+user+".password"])
		expect.NoError(t, bcrypt.CompareHashAndPassword([]byte(users[user]), []byte(password)))
		expect.Equal(t, "password in the output", strings.Contains(p.out.String()+p.errOut.String(), password), false)
	}
	expect.Equal(t, "who may write", strings.Join(installFolder(t, "n2").Web.Permissions[0].Users, " "), "prometheus.*")
	expect.Equal(t, "TLS lines", strings.Count(files["haproxy.cfg"], "\n\tdefault-server ssl verify required"), 1)
	expect.Equal(t, "CA for Prometheus", files["for-prometheus/web-ca.crt"], files["web/ca.crt"])
	expectWebCertificate(t, "n3", "highlander.example", "10.0.0.1", "n2.example", "fd00::3")
	expectNoChange(t, threeNodes+" --secure", exitDone, "nothing was changed")
}

func TestPermissionsOfTheBaseComeFirst(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "h.yml", "web: {permissions: [{users: [prometheus.1], groups: [east]}]}")
	newTestProgram().check(t, "cluster init n1=10.0.0.1 --base h.yml --secure", exitDone)
	permissions := installFolder(t, "n1").Web.Permissions
	expect.Equal(t, "groups", permissions[0].Groups[0]+" "+permissions[1].Groups[0], "east *")
}

func TestNewAddressRenewsTheWebCertificate(t *testing.T) {
	for _, again := range []string{"", " --base own/highlander.yml"} {
		p := startWithBase(t)
		p.check(t, fromBase+" --secure", exitDone)
		before := readTree(t)
		p.check(t, "cluster init n4=10.0.0.4"+again, exitDone, "n1/web.crt")
		p.check(t, "cluster init --move n2=n2.example"+again, exitDone)
		for _, node := range []string{"web", "n1", "n2", "n4"} {
			expectWebCertificate(t, node, "highlander.example", "10.0.0.1", "n2.example", "10.0.0.4")
		}
		expect.Equal(t, "logins", readTree(t)["n4/web.yml"], before["web.yml"])
		expectNoChange(t, "cluster init n4=10.0.0.4 --move n2=n2.example"+again, exitDone, "nothing was changed")

		expect.NoError(t, os.Remove("web/ca.key"))
		p.check(t, "cluster init n5=10.0.0.5"+again, exitDone, "warning: renew web.crt")
		expectWebCertificate(t, "n5", "highlander.example")
	}
}

// The folders are as after the manual's steps for a running cluster, and have no for-prometheus beside them.
func TestAddedNodeGetsWebFilesThatWereMadeByHand(t *testing.T) {
	t.Chdir(t.TempDir())
	p := newTestProgram()
	p.check(t, "cluster init n1=10.0.0.1 --remote-write.url http://lts/w", exitDone)
	expect.NoError(t, os.RemoveAll("for-prometheus"))
	p.check(t, "tls ca --dir web", exitDone)
	p.check(t, "tls node web --dir web --host central.example --host 10.0.0.1", exitDone)
	files := readTree(t)
	for name, content := range map[string]string{
		"web.crt": files["web/web.crt"], "web.key": files["web/web.key"],
		"web.yml":        "tls_server_config: {cert_file: web.crt, key_file: /etc/highlander/web.key}\n",
		"highlander.yml": strings.Replace(files["n1/highlander.yml"], "\nweb:\n", "\nweb:\n  config_file: web.yml\n", 1),
	} {
		expect.NoError(t, os.WriteFile("n1/"+name, []byte(content), 0o600))
	}
	expectNoChange(t, "cluster init n1=10.0.0.1", exitDone, "nothing was changed")
	p.check(t, "cluster init n2=10.0.0.2", exitDone)
	installFolder(t, "n2")
	expectWebCertificate(t, "n2", "central.example", "10.0.0.2")

	write(t, "n1/web.yml", "tls_server_config: {cert_file: n1.crt, key_file: n1.key}\n")
	p.check(t, "cluster init n3=10.0.0.3", exitDone, "were not copied", "    n1.key\n")
	for path, content := range readTree(t) {
		expect.Equal(t, path+" is the key of n1", content == files["n1/n1.key"], path == "n1/n1.key")
	}
}
