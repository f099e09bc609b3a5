package config

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	promconfig "github.com/prometheus/common/config"
	"github.com/prometheus/exporter-toolkit/web"
)

// checks verify the files, addresses and URLs in the configuration. They read files and do not use the network.
var checks = []func(*checker){
	checkFilesExist,
	checkVerifyFilesExist,
	checkClusterCertificates,
	checkDestinationCertificates,
	checkCertificateEnds,
	checkWebConfigFile,
	checkJoin,
	checkLimits,
	checkDestinationURLs,
	checkDestinationClients,
	checkDataDirectory,
	checkPortsDiffer,
}

// checker collects the errors and warnings of rules and checks.
type checker struct {
	*Config
	now      time.Time
	errs     []*Error
	warnings []Warning
}

func (c *checker) fail(key, format string, args ...any) {
	c.errs = append(c.errs, c.origins.newError(key, format, args...))
}

func (c *checker) warn(key, format string, args ...any) {
	c.warnings = append(c.warnings, Warning{Origin: c.origins.find(key).text, Text: key + ": " + fmt.Sprintf(format, args...)})
}

// Check validates the configuration, and looks at the files, addresses and URLs that it names. An error stops a node from working. A
// warning is about a value that is probably a mistake.
func (c *Config) Check(now time.Time) ([]Warning, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	return c.WithoutUnusedCredentials().check(slices.Concat(checks, doubts), now)
}

// CheckReload validates the configuration, and looks at the files and URLs of its destinations. Unlike Check, it does not look at the
// certificates of the cluster: trouble there must not keep an operator from fixing a destination.
// It refuses an empty file, which is what a reader finds while the file is being rewritten.
func (c *Config) CheckReload() error {
	if c.emptyFile != "" {
		return &Error{Origin: c.emptyFile, Text: "the file is empty: expected a configuration, or {} if flags set everything"}
	}
	if err := c.Validate(); err != nil {
		return err
	}
	reloaded := *c.WithoutUnusedCredentials()
	reloaded.Cluster.TLS, reloaded.Web.ConfigFile = TLS{}, ""
	_, err := reloaded.check([]func(*checker){checkFilesExist, checkDestinationCertificates, checkDestinationURLs}, time.Time{})
	return err
}

func (c *Config) check(list []func(*checker), now time.Time) ([]Warning, error) {
	found := &checker{Config: c, now: now}
	for _, check := range list {
		check(found)
	}
	return found.warnings, joinErrors(found.errs)
}

// namesFile reports whether the value of a key is a file that must exist. Such keys end in _file, here and in
// Prometheus' libraries, except in azuread. Its token_file_path does not count, because that file exists only in a pod.
func namesFile(key string) bool {
	return strings.HasSuffix(key, "_file") || strings.HasSuffix(key, "certificate_path") ||
		strings.HasSuffix(key, "certificate_key_path")
}

// checkFilesExist reads each file that a key names.
func checkFilesExist(c *checker) {
	visitFilePaths(reflect.ValueOf(c.Config).Elem(), "", func(key, path string) {
		if _, err := os.ReadFile(path); err != nil {
			c.fail(key, "cannot read the file: %s", err)
		}
	})
}

// checkVerifyFilesExist is not part of a reload, because a node delivers without these files.
func checkVerifyFilesExist(c *checker) {
	c.visitVerifyFiles(func(key, path string) {
		if _, err := os.ReadFile(path); err != nil {
			c.fail(key, "cannot read the file: %s", err)
		}
	})
}

func visitFilePaths(v reflect.Value, key string, visit func(key, path string)) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			visitFilePaths(v.Elem(), key, visit)
		}
	case reflect.Slice:
		for i := range v.Len() {
			visitFilePaths(v.Index(i), fmt.Sprintf("%s[%d]", key, i), visit)
		}
	case reflect.Struct:
		fields := fieldsOf(v.Type())
		for _, name := range slices.Sorted(maps.Keys(fields)) {
			inner := v.FieldByIndex(fields[name].Index)
			if namesFile(name) && inner.Kind() == reflect.String && inner.String() != "" {
				visit(joinKeys(key, name), inner.String())
			} else {
				visitFilePaths(inner, joinKeys(key, name), visit)
			}
		}
	}
}

func isReadable(paths ...string) bool {
	return !slices.ContainsFunc(paths, func(path string) bool {
		_, err := os.ReadFile(path)
		return err != nil
	})
}

func checkClusterCertificates(c *checker) {
	t := c.Cluster.TLS
	if t == (TLS{}) || !isReadable(t.CAFile, t.CertFile, t.KeyFile) {
		return
	}
	pair, err := tls.LoadX509KeyPair(t.CertFile, t.KeyFile)
	if err != nil {
		c.fail("cluster.tls.key_file", "expected the key of %s: %s", t.CertFile, err)
		return
	}
	var unknown x509.UnknownAuthorityError
	switch err := t.Verify(pair.Certificate, c.now); {
	case errors.Is(err, errNoAuthority):
		c.fail("cluster.tls.ca_file", "expected a certificate in PEM, such as the one that \"highlander tls ca\" creates")
	case errors.As(err, &unknown):
		c.fail("cluster.tls.cert_file", "expected a certificate that the CA in %s has signed", t.CAFile)
	case err != nil && c.now.Before(pair.Leaf.NotAfter):
		c.fail("cluster.tls.cert_file", "%s", err)
	case !slices.Contains(pair.Leaf.ExtKeyUsage, x509.ExtKeyUsageServerAuth),
		!slices.Contains(pair.Leaf.ExtKeyUsage, x509.ExtKeyUsageClientAuth):
		c.fail("cluster.tls.cert_file", "expected the extended key usages server and client authentication, "+
			"as \"highlander tls node\" sets them")
	}
}

var errNoAuthority = errors.New("cluster.tls.ca_file has no certificate")

// Verify returns an error unless the CA has signed a node's certificate, and that is valid now. chain has the certificates in DER, the
// node's own one first.
func (t TLS) Verify(chain [][]byte, now time.Time) error {
	authority, between := x509.NewCertPool(), x509.NewCertPool()
	if pem, err := os.ReadFile(t.CAFile); err != nil || !authority.AppendCertsFromPEM(pem) {
		return errNoAuthority
	}
	own, err := x509.ParseCertificate(chain[0])
	if err != nil {
		return err
	}
	for _, der := range chain[1:] {
		if certificate, err := x509.ParseCertificate(der); err == nil {
			between.AddCert(certificate)
		}
	}
	_, err = own.Verify(x509.VerifyOptions{
		Roots: authority, Intermediates: between, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	})
	return err
}

func checkDestinationCertificates(c *checker) {
	for i := range c.RemoteWrite {
		t := c.RemoteWrite[i].HTTP.TLSConfig
		if pem, err := os.ReadFile(t.CAFile); err == nil && !x509.NewCertPool().AppendCertsFromPEM(pem) {
			c.fail(destinationKey(i, "tls_config.ca_file"), "expected a certificate in PEM")
		}
		if t.CertFile == "" || t.KeyFile == "" || !isReadable(t.CertFile, t.KeyFile) {
			continue
		}
		if _, err := tls.LoadX509KeyPair(t.CertFile, t.KeyFile); err != nil {
			c.fail(destinationKey(i, "tls_config.key_file"), "expected the key of %s: %s", t.CertFile, err)
		}
	}
}

func checkWebConfigFile(c *checker) {
	if file := c.Web.ConfigFile; file != "" && isReadable(file) {
		if err := cmp.Or(checkPasswordHashes(file), web.Validate(file)); err != nil {
			c.fail("web.config_file", "%s: %s", file, err)
		}
	}
}

// checkJoin reports a cluster.join that does not name this node. It warns of a cluster of two nodes, which stops as soon as one is down. It
// does not compare host names with IP addresses, because that takes the network.
func checkJoin(c *checker) {
	own, list := cmp.Or(c.Cluster.AdvertiseAddress, c.Cluster.BindAddress), c.Cluster.Join
	if len(list) == 0 {
		return
	}
	if !slices.Contains(list, own) && !slices.ContainsFunc(list, func(a string) bool { return isIP(a) != isIP(own) }) {
		c.fail("cluster.join", "expected this node's own address %s in the list, as on all other nodes", own)
	}
	if len(list) == 2 {
		c.warn("cluster.join", "a cluster of two nodes stops if either of them fails; expected one node, or three")
	}
}

func isIP(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	return net.ParseIP(host) != nil
}

func checkDestinationURLs(c *checker) {
	for i, r := range c.RemoteWrite {
		u, err := url.Parse(r.URL)
		if err != nil {
			continue // Validate reports a wrong URL
		}
		if prefix := discoveryPattern.FindString(u.Host); prefix != "" {
			c.fail(destinationKey(i, "url"), discoveryAdvice, prefix)
		} else if c.isOwnAddress(u) {
			c.fail(destinationKey(i, "url"), "expected the storage's URL, got highlander's own: %s", ShowURL(r.URL))
		} else if strings.Trim(u.Path, "/") == "" {
			c.warn(destinationKey(i, "url"), "there is no path in %s; for example: %s://%s/api/v1/push (Mimir) or /api/v1/write (Prometheus)", ShowURL(r.URL), u.Scheme, u.Host)
		}
	}
}

// discoveryPattern matches what Thanos, Cortex and vmagent put before a URL or a host to look up its addresses in DNS.
var discoveryPattern = regexp.MustCompile(`(?i)^(dns|dnssrv|dnssrvnoa|srv)\+`)

const discoveryAdvice = "expected a URL without %s: highlander does no service discovery; " +
	"use the host and port of the storage or its load balancer"

// isOwnAddress says whether a URL leads to the web port of this node or of another node of the cluster.
func (c *Config) isOwnAddress(u *url.URL) bool {
	listen, port, err := net.SplitHostPort(c.Web.ListenAddress)
	if err != nil || u.Port() != port {
		return false
	}
	if isLoopback(u.Hostname()) {
		return isSameLoopback(listen, u.Hostname()) || isUnspecified(listen)
	}
	nodes := append([]string{c.Cluster.AdvertiseAddress, c.Cluster.BindAddress}, c.Cluster.Join...)
	return slices.ContainsFunc(nodes, func(address string) bool {
		host, _, err := net.SplitHostPort(address)
		return err == nil && host == u.Hostname()
	})
}

// isSameLoopback reports whether two hosts are equal, or one is localhost and the other one of its addresses.
func isSameLoopback(a, b string) bool {
	if b == "localhost" {
		a, b = b, a
	}
	return a == b || a == "localhost" && (b == "127.0.0.1" || b == "::1")
}

// servesHTTPS reports whether web.config_file turns on TLS.
func (c *Config) servesHTTPS() bool {
	content, err := os.ReadFile(c.Web.ConfigFile)
	if err != nil {
		return false
	}
	file, err := ParseWebFile(content)
	return err == nil && file.HasTLS()
}

// Summary returns the configuration in one line: 3 nodes, 1 destination, TLS until 2029-03-21.
func (c *Config) Summary() string {
	count := func(n int, thing string) string {
		if n == 1 {
			return "1 " + thing
		}
		return fmt.Sprintf("%d %ss", n, thing)
	}
	var parts []string
	if pair, err := tls.LoadX509KeyPair(c.Cluster.TLS.CertFile, c.Cluster.TLS.KeyFile); err == nil {
		parts = append(parts, "TLS until "+pair.Leaf.NotAfter.Format(time.DateOnly))
	} else if c.servesHTTPS() && len(c.Cluster.Join) > 1 {
		parts = append(parts, "no TLS between the nodes")
	}
	if c.servesHTTPS() {
		parts = append(parts, "HTTPS on the web port")
	}
	security := cmp.Or(strings.Join(parts, ", "), "no TLS")
	return count(max(len(c.Cluster.Join), 1), "node") + ", " + count(len(c.RemoteWrite), "destination") + ", " + security
}

// The checks in this file detect settings that other packages reject when a node starts, so that `config check` rejects
// them too.

// socketPathMax is the length of the longest path of a unix socket.
const socketPathMax = len(syscall.RawSockaddrUnix{}.Path) - 1

// checkDataDirectory checks that storage.path can be a directory, and that the admin socket in it fits the system's
// limit for the path of a unix socket.
func checkDataDirectory(c *checker) {
	path := c.Storage.Path
	if info, err := os.Stat(path); err == nil && !info.IsDir() || errors.Is(err, syscall.ENOTDIR) {
		c.fail("storage.path", "expected a directory, but %s or one of its parents is a file", path)
	}
	if socket := filepath.Join(path, "admin.sock"); len(socket) > socketPathMax {
		c.fail("storage.path", "expected a shorter path: the admin socket's path would have %d bytes, and the limit is %d",
			len(socket), socketPathMax)
	}
}

// checkPortsDiffer rejects a cluster port that collides with the web port: the same number, on the same host or with
// one of them listening on all addresses. Port 0 lets the system choose, and never collides.
func checkPortsDiffer(c *checker) {
	webHost, webPort, _ := net.SplitHostPort(c.Web.ListenAddress) // Validate has checked both addresses
	host, port, _ := net.SplitHostPort(c.Cluster.BindAddress)
	if port == webPort && port != "0" && (host == webHost || isUnspecified(host) || isUnspecified(webHost)) {
		c.fail("cluster.bind_address", "expected another port, got %s, which web.listen_address also uses", port)
	}
}

// checkDestinationClients builds the HTTP client of each destination. That reads its certificates, and sends nothing.
func checkDestinationClients(c *checker) {
	if len(c.errs) > 0 {
		return // the library would report a missing file again
	}
	for i, r := range c.RemoteWrite {
		if _, err := promconfig.NewTLSConfig(&r.HTTP.TLSConfig); err != nil {
			c.fail(destinationKey(i, "tls_config"), "%s", err)
		} else if err := r.Login.Check(); err != nil {
			c.fail(fmt.Sprintf("remote_write[%d]", i), "%s", err)
		}
	}
}

// The maximum numbers of nodes and destinations in a cluster.
const (
	NodesMax        = 9
	DestinationsMax = 256
)

func checkLimits(c *checker) {
	if n := len(c.Cluster.Join); n > NodesMax {
		c.fail("cluster.join", "expected at most %d nodes, got %d", NodesMax, n)
	}
	if n := len(c.RemoteWrite); n > DestinationsMax {
		c.fail("remote_write", "expected at most %d destinations, got %d", DestinationsMax, n)
	}
}

// Files returns the paths of the files that the configuration refers to, by their key.
func (c *Config) Files() map[string]string {
	files := map[string]string{}
	add := func(key, path string) { files[key] = path }
	visitFilePaths(reflect.ValueOf(c).Elem(), "", add)
	c.visitVerifyFiles(add)
	for i := range c.RemoteWrite {
		headers := c.RemoteWrite[i].HTTP.HTTPHeaders
		if headers == nil {
			continue
		}
		for name, header := range headers.Headers {
			for k, path := range header.Files {
				files[destinationKey(i, fmt.Sprintf("http_headers.%s.files[%d]", name, k))] = path
			}
		}
	}
	return files
}

// visitVerifyFiles visits the HTTP configuration files of verify, whose keys do not end in _file.
func (c *Config) visitVerifyFiles(visit func(key, path string)) {
	visitIfSet := func(key, path string) {
		if path != "" {
			visit(key, path)
		}
	}
	visitIfSet("verify.prometheus_http_config", c.Verify.PrometheusHTTPConfig)
	for i, s := range c.Verify.Prometheus {
		visitIfSet(fmt.Sprintf("verify.prometheus[%d].http_config", i), s.HTTPConfig)
	}
	visitIfSet("verify.query_http_config", c.Verify.QueryHTTPConfig)
	for i, r := range c.RemoteWrite {
		visitIfSet(destinationKey(i, "verify.query_http_config"), r.storageVerify().QueryHTTPConfig)
	}
}
