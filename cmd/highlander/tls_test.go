package main

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
)

// checkNow runs a command with the real time.
func checkNow(t *testing.T, line string, status int, texts ...string) {
	t.Helper()
	p := newTestProgram()
	p.now = time.Now
	p.check(t, line, status, texts...)
}

// makeCluster makes a CA and the certificates of two nodes with the commands of `highlander tls`.
func makeCluster(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for _, line := range []string{
		"tls ca", "tls node n1 --host n1.example --host 10.0.0.1", "tls node n2",
	} {
		checkNow(t, line+" --dir "+dir, exitDone, "wrote "+dir)
	}
	return dir
}

func tlsConfig(t *testing.T, dir, name string) *tls.Config {
	t.Helper()
	pair := expect.Value(tls.LoadX509KeyPair(filepath.Join(dir, name+".crt"), filepath.Join(dir, name+".key")))
	text := expect.Value(os.ReadFile(filepath.Join(dir, "ca.crt")))
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		t.Fatal("no CA")
	}
	return &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: pool, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert, MinVersion: tls.VersionTLS13}
}

func TestMutualTLS(t *testing.T) {
	dir := makeCluster(t)
	for _, tt := range []struct {
		client, server, name string
		want                 bool
	}{
		{"n2", "n1", "n1", true},
		{"n2", "n1", "n1.example", true},
		{"n2", "n1", "10.0.0.1", true},
		{"n2", "n1", "127.0.0.1", true},
		{"n1", "n2", "n2", true},
		{"n1", "n2", "n1", false},
		{"n1", "n2", "10.0.0.1", false},
	} {
		c := tlsConfig(t, dir, tt.client)
		c.ServerName = tt.name
		if err := handshake(c, tlsConfig(t, dir, tt.server)); (err == nil) != tt.want {
			t.Errorf("%s dials %s as %s: %v", tt.client, tt.server, tt.name, err)
		}
	}
	// Another CA's node is a stranger to both.
	stranger := tlsConfig(t, makeCluster(t), "n2")
	stranger.RootCAs, stranger.ServerName = tlsConfig(t, dir, "n1").RootCAs, "n1"
	if err := handshake(stranger, tlsConfig(t, dir, "n1")); err == nil {
		t.Error("a stranger got in")
	}
}

func handshake(client, server *tls.Config) error {
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()
	served := make(chan struct{})
	go func() {
		defer close(served)
		s := tls.Server(b, server)
		if err := s.Handshake(); err == nil {
			_, _ = s.Write([]byte("x")) // the client says what it got
		}
		_ = b.Close()
	}()
	c := tls.Client(a, client)
	err := c.Handshake()
	if err == nil {
		_, err = io.ReadFull(c, make([]byte, 1)) // TLS 1.3 refuses a client's certificate only after its handshake
	}
	_ = a.Close()
	<-served
	return err
}

func TestTLSFiles(t *testing.T) {
	dir := makeCluster(t)
	files, err := os.ReadDir(dir)
	if err != nil || len(files) != 6 {
		t.Errorf("%v, %d files, want 6", err, len(files))
	}
	for _, f := range files {
		if info, err := f.Info(); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v; want mode 0600", f.Name(), info, err)
		}
	}
	before := tlsConfig(t, dir, "n1").Certificates[0]
	for _, tt := range []struct {
		line, want string
		status     int
	}{
		{"tls ca", "ca.key exists; --force replaces it", exitFailed},
		{"tls node n1", "n1.key exists; --force replaces it", exitFailed},
		{"tls node n1 --force", "", exitDone},
		{"tls node ca", "NAME: expected the name of a node", exitUsage},
	} {
		checkNow(t, tt.line+" --dir "+dir, tt.status, tt.want)
	}
	if before.Leaf.Equal(tlsConfig(t, dir, "n1").Certificates[0].Leaf) {
		t.Error("--force replaced nothing")
	}
	checkNow(t, "tls node n1 --dir "+t.TempDir(), exitFailed, `"highlander tls ca" makes it`)
}

// The certificate of a node cannot sign others, and does not expire later than its CA.
func TestNodeCertificateSignsNothing(t *testing.T) {
	dir := makeCluster(t)
	read := func(name string) *x509.Certificate { return tlsConfig(t, dir, name).Certificates[0].Leaf }
	ca, n1 := read("ca"), read("n1")
	if !ca.IsCA || !ca.MaxPathLenZero || n1.IsCA || n1.KeyUsage != x509.KeyUsageDigitalSignature || len(n1.ExtKeyUsage) != 2 {
		t.Errorf("CA %t, node %t, usage %v, %v", ca.IsCA, n1.IsCA, n1.KeyUsage, n1.ExtKeyUsage)
	}
	checkNow(t, "tls node n9 --days 36500 --dir "+dir, exitDone, "")
	if n9 := read("n9"); n9.NotAfter.After(ca.NotAfter) {
		t.Errorf("a node is valid until %v, its CA until %v", n9.NotAfter, ca.NotAfter)
	}
	for _, end := range []string{".crt", ".key"} {
		expect.NoError(t, os.Rename(filepath.Join(dir, "n1"+end), filepath.Join(dir, "ca"+end)))
	}
	checkNow(t, "tls node n2 --force --dir "+dir, exitFailed, "ca.crt may not sign certificates")
}

// The manual's steps to replace the CA leave the old key beside the new one, until their last step.
func TestRetiredCASignsNothing(t *testing.T) {
	dir := t.TempDir()
	p := newTestProgram()
	p.check(t, "cluster init n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3 --remote-write.url http://lts/w --dir "+dir, exitDone)
	p.now = func() time.Time { return testNow.Add(time.Hour) }
	p.check(t, "tls ca --dir "+dir+"/new", exitDone)
	renew := "tls node n1 --force --dir " + dir
	p.check(t, renew, exitFailed, "was replaced by the one in "+dir+"/new/ca.crt")

	successor := expect.Value(os.ReadFile(dir + "/new/ca.crt"))
	expect.NoError(t, os.WriteFile(dir+"/n1/ca.crt", successor, 0o600), os.Rename(dir+"/new", dir+"/elsewhere"))
	p.check(t, renew, exitFailed, "was replaced by the one in "+dir+"/n1/ca.crt")

	for _, file := range []string{"/ca.crt", "/ca.key"} {
		expect.NoError(t, os.Rename(dir+"/elsewhere"+file, dir+file))
	}
	p.check(t, renew, exitDone, "renewed the certificate")
	expect.Equal(t, "the node's CA file", string(expect.Value(os.ReadFile(dir+"/n1/ca.crt"))), string(successor))
}

// The guide keeps the web certificate and its CA in the folder web, beside those of the nodes.
func TestWebFolderIsNotANode(t *testing.T) {
	t.Chdir(t.TempDir())
	p := newTestProgram()
	p.check(t, threeNodes, exitDone)
	p.check(t, "tls ca --dir web", exitDone)
	p.check(t, "tls node web --host central.example --dir web", exitDone)
	p.check(t, "cluster init n4=10.0.0.4", exitDone, "Wrote n4/.")
	before := readTree(t)
	p.check(t, "tls node web --force", exitFailed, "add --dir web")
	expect.Equal(t, "files are the same", maps.Equal(readTree(t), before), true)

	expect.NoError(t, os.Remove("web/ca.key"))
	p.check(t, "tls node web --force", exitDone)
	expect.Equal(t, "the web certificate", readTree(t)["web/web.crt"], before["web/web.crt"])
}

func TestRenewedCertificateKeepsItsNames(t *testing.T) {
	dir := makeCluster(t)
	isFor := func(host string) bool {
		return tlsConfig(t, dir, "n1").Certificates[0].Leaf.VerifyHostname(host) == nil
	}
	expect.NoError(t, os.Remove(filepath.Join(dir, "n1.key"))) // it was moved to the node
	checkNow(t, "tls node n1 --force --dir "+dir, exitDone)
	expect.Equal(t, "has the old names", isFor("n1.example") && isFor("10.0.0.1"), true)
	checkNow(t, "tls node n1 --force --host other.example --dir "+dir, exitDone)
	expect.Equal(t, "--host replaces them", isFor("other.example") && !isFor("n1.example"), true)
}
