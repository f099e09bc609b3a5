package server_test

import (
	"github.com/highlander-io/highlander/api"

	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
)

// webUsers have the passwords right-a and right-b. The rig has its own user, so that its requests make no password of a team known.
const webUsers = `basic_auth_users:
  rig: $2a$04$gj8tHOB4IBOZvZyIXDmfQuPMtsEbypj43DI7IIG1Jj8oCUZukP9r6
  team-a: $2a$04$gj8tHOB4IBOZvZyIXDmfQuPMtsEbypj43DI7IIG1Jj8oCUZukP9r6
  team-b: $2a$04$8nYZxRvpASR/YbZpZHADRut0KtJJf9IENsWKSq3UTkjlqsrfsn4kO
`

func writeFile(t *testing.T, path, text string) string {
	t.Helper()
	expect.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// selfSigned writes a self-signed certificate that a server and a client can use.
func selfSigned(t *testing.T, name string) (certFile, keyFile string) {
	t.Helper()
	key := expect.Value(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, DNSNames: []string{name},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
	}
	certificate := expect.Value(x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key))
	private := expect.Value(x509.MarshalPKCS8PrivateKey(key))
	dir := t.TempDir()
	return writeFile(t, filepath.Join(dir, "cert.pem"), string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}))),
		writeFile(t, filepath.Join(dir, "key.pem"), string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})))
}

func TestWebPermissions(t *testing.T) {
	cert, key := selfSigned(t, "agent.team-c.example")
	web := writeFile(t, filepath.Join(t.TempDir(), "web.yml"), webUsers+
		"tls_server_config: {cert_file: "+cert+", key_file: "+key+", client_ca_file: "+cert+", client_auth_type: VerifyClientCertIfGiven}\n")
	n := start(t, withDestination(newStorage(t).URL)+"web:\n  config_file: "+web+`
  permissions:
  - {certificates: ["*.team-c.example"], groups: [c]}
  - {users: [team-a], groups: ["a-*"]}
`)
	pair := expect.Value(tls.LoadX509KeyPair(cert, key))
	body, err := (&prompb.WriteRequest{Timeseries: []prompb.TimeSeries{{
		Labels: []prompb.Label{{Name: "__name__", Value: "m"}}, Samples: []prompb.Sample{{Timestamp: time.Now().UnixMilli()}},
	}}}).Marshal()
	expect.NoError(t, err)
	for _, tt := range []struct {
		user, password string
		certificate    bool
		path           string
		want           int
	}{
		{"team-a", "right-a", false, "/api/v1/write?highlander_source=s&highlander_group=a-1", 204},
		{"team-a", "right-a", false, "/api/v1/write?highlander_source=s&highlander_group=b-1", 403},
		{"team-a", "right-b", false, "/api/v1/write?highlander_source=s&highlander_group=a-1", 401},
		{"team-b", "right-b", false, "/api/v1/write?highlander_source=s&highlander_group=a-1", 403},
		{"team-b", "right-b", true, "/api/v1/write?highlander_source=s&highlander_group=c", 204},
		{"team-b", "right-b", false, "/metrics", 200}, // pages stay as they are
		{"", "", false, "/metrics", 401},
	} {
		config := &tls.Config{InsecureSkipVerify: true}
		if tt.certificate {
			config.Certificates = []tls.Certificate{pair}
		}
		transport := &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: true}
		for range 2 { // the second time without a check of the password
			compressed := bytes.NewReader(snappy.Encode(nil, body))
			r := expect.Value(http.NewRequestWithContext(t.Context(), http.MethodPost, "https://"+n.address+tt.path, compressed))
			if tt.path == "/metrics" {
				r.Method, r.Body, r.ContentLength = http.MethodGet, nil, 0
			}
			if tt.user != "" {
				r.SetBasicAuth(tt.user, tt.password)
			}
			r.Header.Set("Content-Type", "application/x-protobuf")
			r.Header.Set("Content-Encoding", "snappy")
			answer := expect.Value(transport.RoundTrip(r))
			text, _ := io.ReadAll(answer.Body)
			answer.Body.Close()
			if answer.StatusCode != tt.want || answer.ProtoMajor != 2 {
				t.Errorf("%s as %q, certificate %v: %s %.100s, want %d by HTTP/2", tt.path, tt.user, tt.certificate, answer.Status, text, tt.want)
			}
		}
		transport.CloseIdleConnections()
	}
}

// A request declares a body and never sends it. It is answered, and then its connection is closed.
func TestMissingBodyKeepsNoConnection(t *testing.T) {
	n := start(t, "")
	inner := expect.Value(net.Listen("tcp", "127.0.0.1:0"))
	web := n.NewWebServer()
	if web.ReadTimeout == 0 {
		t.Fatal("a body has for ever to arrive")
	}
	web.ReadTimeout = 50 * time.Millisecond
	go func() { _ = web.Serve(inner) }()
	defer web.Close()
	for _, c := range []struct{ request, want string }{
		{"GET /metrics HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\n", " 200 "},
		{"POST /-/ready HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\n", " 405 "},
		{"POST /api/v1/write HTTP/1.1\r\nHost: x\r\nContent-Type: text/plain\r\nContent-Length: 10\r\n\r\n", " 415 "},
	} {
		conn := expect.Value(net.Dial("tcp", inner.Addr().String()))
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(time.Minute))
		_, _ = io.WriteString(conn, c.request)
		answer, err := io.ReadAll(conn)
		if line, _, _ := strings.Cut(string(answer), "\r\n"); err != nil || !strings.Contains(line, c.want) {
			t.Errorf("%q: %q, then %v; want%sand the end", c.request, line, err, c.want)
		}
	}
}

// /-/leader answers 200 on the leader, and /-/current answers 200 for the current source. Every other answer has a reason.
func TestHealthChecksOfLoadBalancers(t *testing.T) {
	n := start(t, withDestination(newStorage(t).URL))
	n.write("?highlander_group=g&highlander_source=a", time.Now().UnixMilli())
	n.write("?highlander_group=g&highlander_source=b", time.Now().UnixMilli())
	for _, test := range []struct {
		path string
		code int
		text string
	}{
		{"/-/leader", http.StatusOK, "leader"},
		{"/-/current?group=g&source=a", http.StatusOK, "a is the source"},
		{"/-/current?group=g&source=b", http.StatusServiceUnavailable, "a is the source"},
		{"/-/current?group=g&source=a&tenant=t", http.StatusServiceUnavailable, `"g" is not known`},
		{"/-/current?group=g", http.StatusBadRequest, "source must be given"},
	} {
		if code, text := n.get(test.path); code != test.code || !strings.Contains(text, test.text) {
			t.Errorf("%s: %d %s, want %d and %q", test.path, code, text, test.code, test.text)
		}
	}
	n.BeginStop()
	if code, text := n.get("/-/leader"); code != http.StatusServiceUnavailable {
		t.Errorf("a leader that stops: %d %s", code, text)
	}
}

// A sender that is rejected again and again loses its samples, so the status reports it. A single rejection is no problem, nor is a browser.
func TestRejectedRequestsAreAProblem(t *testing.T) {
	cert, key := selfSigned(t, "n1")
	web := writeFile(t, filepath.Join(t.TempDir(), "web.yml"), webUsers+"tls_server_config: {cert_file: "+cert+", key_file: "+key+"}\n")
	n := start(t, withDestination(newStorage(t).URL)+"web: {config_file: "+web+"}\n")
	send := func(url, encoding string) {
		r := expect.Value(http.NewRequest(http.MethodPost, url, strings.NewReader("no Snappy")))
		r.Header.Set("Content-Encoding", encoding)
		expect.NoError(t, expect.Value(n.client.Do(r)).Body.Close())
	}
	problems := func() (texts string) {
		for _, p := range n.status().Problems {
			if p.Kind == "requests_rejected" {
				texts += p.Text + "\n"
			}
		}
		return texts
	}
	send(n.url+"/api/v1/write", "gzip")
	for range 5 {
		send(n.url+"/api/v1/write", "zstd")
		send(n.url+"/api/v1/write", "highlander-compact")
		n.get("/api/v1/write")
		send("https://rig:wrong@"+n.address+"/api/v1/write", "snappy")
		send(n.url+"/api/v2/write", "snappy")
		n.ahead.Add(int64(20 * time.Second))
	}
	n.eventually("reported", func() bool {
		return problems() == "n1 responds with 401 to writes from 127.0.0.1 (user \"rig\"): Unauthorized\n"+
			"n1 responds with 404 to writes from 127.0.0.1 (user \"rig\"): 404 page not found\n"
	})
	n.ahead.Add(int64(5 * time.Minute))
	n.eventually("over", func() bool { return problems() == "" })
}

// A change of the web configuration file also holds for open connections. If it breaks TLS, the status says so.
func TestWebFileChangesWhileTheNodeRuns(t *testing.T) {
	cert, key := selfSigned(t, "agent")
	text := webUsers + "tls_server_config:\n cert_file: " + cert + "\n key_file: " + key + "\n"
	web := writeFile(t, filepath.Join(t.TempDir(), "web.yml"), text) // start has no client certificate
	unverified := text + " client_auth_type: RequireAnyClientCert\n client_allowed_sans: [agent]"
	text += " client_ca_file: " + cert + "\n client_auth_type: RequireAndVerifyClientCert\n"
	n := start(t, withDestination(newStorage(t).URL)+"web: {config_file: "+web+"}\n")
	n.client.Transport = &http.Transport{TLSClientConfig: &tls.Config{
		InsecureSkipVerify: true, Certificates: []tls.Certificate{expect.Value(tls.LoadX509KeyPair(cert, key))},
	}}
	writeFile(t, web, text+" client_allowed_sans: [agent]")
	expect.Equal(t, "status with an allowed name", n.write("", 1), http.StatusNoContent)
	writeFile(t, web, unverified)
	trusted := n.client.Transport
	n.client.Transport = &http.Transport{TLSClientConfig: &tls.Config{
		InsecureSkipVerify: true, Certificates: []tls.Certificate{expect.Value(tls.LoadX509KeyPair(selfSigned(t, "agent")))},
	}}
	expect.Equal(t, "status with that name, but without the CA's signature", n.write("", 2), http.StatusForbidden)
	n.client.Transport = trusted
	writeFile(t, web, text+" client_allowed_sans: [other]")
	expect.Equal(t, "status after its removal", n.write("", 2), http.StatusForbidden)
	writeFile(t, key, "no key")
	n.eventually("reported", func() bool {
		return slices.ContainsFunc(n.status().Problems, func(p api.Problem) bool { return p.Kind == "reload_failed" && p.Severity == api.Critical })
	})
}
