package transport_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/cluster/transport"
	"github.com/highlander-io/highlander/test/expect"
)

// authority signs certificates for tests.
type authority struct {
	t           *testing.T
	certificate *x509.Certificate
	key         ed25519.PrivateKey
	caFile      string
}

func newAuthority(t *testing.T) *authority {
	t.Helper()
	dir := t.TempDir()
	a := &authority{t: t, caFile: filepath.Join(dir, "ca.pem"), certificate: &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test authority"}, IsCA: true, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), KeyUsage: x509.KeyUsageCertSign,
	}}
	a.key = a.issue(a.certificate, a.caFile, filepath.Join(dir, "ca.key"))
	return a
}

// issue signs a certificate for a new key, and writes both to files. The first certificate is the authority's own.
func (a *authority) issue(template *x509.Certificate, certFile, keyFile string) ed25519.PrivateKey {
	a.t.Helper()
	public, private, err := ed25519.GenerateKey(rand.Reader)
	expect.NoError(a.t, err)
	signer := a.key
	if signer == nil {
		signer = private
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.certificate, public, signer)
	expect.NoError(a.t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(private)
	expect.NoError(a.t, err)
	expect.NoError(a.t, os.WriteFile(certFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
	expect.NoError(a.t, os.WriteFile(keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}), 0o600))
	return private
}

// node issues a certificate for a node, or for another purpose if usages are given.
func (a *authority) node(notAfter time.Time, usages ...x509.ExtKeyUsage) transport.TLSFiles {
	a.t.Helper()
	dir := a.t.TempDir()
	files := transport.TLSFiles{CAFile: a.caFile, CertFile: filepath.Join(dir, "node.pem"), KeyFile: filepath.Join(dir, "node.key")}
	if usages == nil {
		usages = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	}
	a.issue(&x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: "node"}, ExtKeyUsage: usages,
		NotBefore: time.Now().Add(-2 * time.Hour), NotAfter: notAfter,
	}, files.CertFile, files.KeyFile)
	return files
}

// TRA-3: each side of a connection refuses a certificate, unless the cluster's authority has issued it for a cluster node. A node does not
// start with a certificate for another purpose.
func TestOnlyCertificatesForNodesAreAccepted(t *testing.T) {
	const notForNodes = "it is not for a cluster node: want the extended key usages server and client authentication"
	ca, soon := newAuthority(t), time.Now().Add(time.Hour)
	withTLS := func(o *transport.DialOptions) { o.TLS = ca.node(soon) }
	for name, test := range map[string]struct {
		files transport.TLSFiles
		want  string // why it is refused
	}{
		"a node's":            {ca.node(soon), ""},
		"expired":             {ca.node(time.Now().Add(-time.Hour)), "expired"},
		"another authority's": {newAuthority(t).node(soon), "unknown authority"},
		"no purpose":          {ca.node(soon, []x509.ExtKeyUsage{}...), notForNodes},
		"a server's":          {ca.node(soon, x509.ExtKeyUsageServerAuth), notForNodes},
		"a client's":          {ca.node(soon, x509.ExtKeyUsageClientAuth), notForNodes},
		"any purpose":         {ca.node(soon, x509.ExtKeyUsageAny), notForNodes},
	} {
		_, err := transport.NewDialer(transport.DialOptions{TLS: test.files})
		if strings.Contains(fmt.Sprint(err), notForNodes) != (test.want == notForNodes) {
			t.Errorf("%s: a node starts with it: error %v", name, err)
		}
		refused := make(chan error, 1)
		port := listen(t, func(o *transport.Options) {
			withTLS(&o.DialOptions)
			o.Refused = func(_ transport.Greeting, reason error) { refused <- reason }
		})
		stranger := newStrangerDialer(t, strangerConfig(test.files))
		for _, g := range everyGreeting() {
			err := greet(t, stranger, port.BoundAddress(), g)
			if test.want == "" {
				expect.NoError(t, err)
				continue
			}
			expect.Error(t, err, nil, "refuses this node's certificate")
			expect.Error(t, <-refused, nil, test.want)
		}
		err = greetStranger(t, newTestDialer(t, withTLS), func(conn net.Conn) {
			conn = tls.Server(conn, strangerConfig(test.files))
			receive(conn)
			send(conn, wireMessage{})
		})
		if test.want != "" {
			expect.Error(t, err, nil, test.want)
		} else {
			expect.NoError(t, err)
		}
	}
	port, plain := listen(t, func(o *transport.Options) { withTLS(&o.DialOptions) }), newTestDialer(t, insecure)
	for _, g := range everyGreeting() {
		expect.Error(t, greet(t, plain, port.BoundAddress(), g), nil, "cluster.tls is not set on this node")
	}
}

// strangerConfig presents a certificate, even one with which a node would not start. It accepts any certificate of the other side.
func strangerConfig(files transport.TLSFiles) *tls.Config {
	own := expect.Value(tls.LoadX509KeyPair(files.CertFile, files.KeyFile))
	return &tls.Config{Certificates: []tls.Certificate{own}, InsecureSkipVerify: true}
}

// newStrangerDialer returns a dialer that sends its greetings over TLS with this configuration.
func newStrangerDialer(t *testing.T, config *tls.Config) *transport.Dialer {
	return newTestDialer(t, func(o *transport.DialOptions) {
		o.Insecure = true
		o.DialNet = func(ctx context.Context, address string) (net.Conn, error) {
			return (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", address)
		}
	})
}

// An error names an expired certificate. After the file is replaced, the new certificate works without a restart. A file that has not
// changed is not parsed again.
func TestCertificatesAreReadWhenTheyChange(t *testing.T) {
	ca := newAuthority(t)
	files := ca.node(time.Now().Add(-time.Hour))
	port := listen(t, func(o *transport.Options) { o.TLS = files })
	dialer := newTestDialer(t, func(o *transport.DialOptions) { o.TLS = ca.node(time.Now().Add(time.Hour)) })
	expect.Error(t, greet(t, dialer, port.BoundAddress(), hello), nil, "certificate has expired")
	renewed := ca.node(time.Now().Add(time.Hour))
	expect.NoError(t, errors.Join(os.Rename(renewed.CertFile, files.CertFile), os.Rename(renewed.KeyFile, files.KeyFile)))
	expect.NoError(t, greet(t, dialer, port.BoundAddress(), hello))

	// With so many certificates in the file, parsing it allocates far more often than a handshake does.
	expect.NoError(t, os.WriteFile(ca.caFile, bytes.Repeat(expect.Value(os.ReadFile(ca.caFile)), 500), 0o600))
	parsing := testing.AllocsPerRun(1, func() { expect.Value(transport.NewDialer(transport.DialOptions{TLS: files})) })
	connecting := testing.AllocsPerRun(1, func() { expect.NoError(t, greet(t, dialer, port.BoundAddress(), hello)) })
	if connecting > parsing/2 {
		t.Errorf("files that have not changed were parsed again: %v allocations to connect, %v to parse", connecting, parsing)
	}
}

func TestTLSFilesMustBeWhole(t *testing.T) {
	ca := newAuthority(t)
	good := ca.node(time.Now().Add(time.Hour))
	for _, files := range []transport.TLSFiles{
		{CAFile: good.CAFile},
		{CAFile: good.CAFile, CertFile: good.CertFile, KeyFile: good.CertFile},
		{CAFile: good.KeyFile, CertFile: good.CertFile, KeyFile: good.KeyFile},
		{CAFile: "/nowhere", CertFile: good.CertFile, KeyFile: good.KeyFile},
	} {
		if _, err := transport.NewDialer(transport.DialOptions{TLS: files}); err == nil {
			t.Errorf("%+v: accepted", files)
		}
	}
	port, old := listen(t, func(o *transport.Options) { o.TLS = good }), strangerConfig(good)
	old.MaxVersion = tls.VersionTLS12
	expect.Error(t, greet(t, newStrangerDialer(t, old), port.BoundAddress(), hello), nil, "protocol version not supported")
}
