package config

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	promconfig "github.com/prometheus/common/config"
)

// CertificateWarning is how long before its end a certificate becomes a problem.
const CertificateWarning = 30 * 24 * time.Hour

// Certificate is a file with a certificate that a node uses.
type Certificate struct {
	Usage string // cluster, cluster_ca, web, or destination/NAME
	File  string
	Ends  time.Time // end of the certificate; if the file has several, the earliest end

	key string // key of the configuration that names the file
}

// Certificates lists the certificates of a node. A file that cannot be read is left out: the part that uses it reports the error.
func (c *Config) Certificates() (list []Certificate) {
	add := func(usage, key, file string) {
		if ends, found := readEarliestEnd(file); found {
			list = append(list, Certificate{usage, file, ends, key})
		}
	}
	add("cluster", "cluster.tls.cert_file", c.Cluster.TLS.CertFile)
	add("cluster_ca", "cluster.tls.ca_file", c.Cluster.TLS.CAFile)
	add("web", "web.config_file", webCertificate(c.Web.ConfigFile))
	for i, r := range c.WithoutUnusedCredentials().RemoteWrite {
		add("destination/"+r.Name, destinationKey(i, "tls_config.cert_file"), r.HTTP.TLSConfig.CertFile)
	}
	return list
}

// CertificateFault says why a node cannot use the TLS files for a purpose.
type CertificateFault struct {
	Certificate // has only its Usage
	Err         error
}

// CertificateFaults reads the TLS files of the cluster port and of the destinations. Expiry is no fault here: see
// Certificates.
func (c *Config) CertificateFaults(now time.Time) (list []CertificateFault) {
	if err := c.Cluster.TLS.findFault(now); err != nil {
		list = append(list, CertificateFault{Certificate{Usage: "cluster"}, err})
	}
	for _, r := range c.WithoutUnusedCredentials().RemoteWrite {
		if _, err := promconfig.NewTLSConfig(&r.HTTP.TLSConfig); err != nil {
			list = append(list, CertificateFault{Certificate{Usage: "destination/" + r.Name}, err})
		}
	}
	return list
}

func (t TLS) findFault(now time.Time) error {
	if t == (TLS{}) {
		return nil
	}
	pair, err := tls.LoadX509KeyPair(t.CertFile, t.KeyFile)
	if err != nil {
		return err
	}
	err = t.Verify(pair.Certificate, now)
	if _, is := errors.AsType[x509.UnknownAuthorityError](err); is {
		return fmt.Errorf("no CA in %s has signed %s", t.CAFile, t.CertFile)
	}
	if invalid, is := errors.AsType[x509.CertificateInvalidError](err); is && invalid.Reason == x509.Expired {
		return nil
	}
	return err
}

// Purpose returns Usage in words, such as "the web port".
func (c *Certificate) Purpose() string {
	if name, is := strings.CutPrefix(c.Usage, "destination/"); is {
		return "destination " + name
	}
	return map[string]string{"cluster": "the cluster port", "cluster_ca": "the CA of the cluster port", "web": "the web port"}[c.Usage]
}

// webCertificate returns the path of the certificate that a web configuration file names. It is empty if the file names none.
func webCertificate(path string) string {
	content, err := os.ReadFile(path)
	if err != nil {
		return ""
	}
	file, err := ParseWebFile(content)
	if err != nil || file.TLS.CertFile == "" {
		return ""
	}
	if filepath.IsAbs(file.TLS.CertFile) {
		return file.TLS.CertFile
	}
	return filepath.Join(filepath.Dir(path), file.TLS.CertFile)
}

// readEarliestEnd returns the earliest end of the certificates in a file.
func readEarliestEnd(path string) (first time.Time, found bool) {
	rest, err := os.ReadFile(path)
	if err != nil {
		return first, false
	}
	for {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			return first, found
		}
		parsed, err := x509.ParseCertificate(block.Bytes)
		if err == nil && (!found || parsed.NotAfter.Before(first)) {
			first, found = parsed.NotAfter, true
		}
	}
}

// checkCertificateEnds reports certificates that have ended, or that end soon.
func checkCertificateEnds(c *checker) {
	for _, certificate := range c.Certificates() {
		advice := ""
		if certificate.Usage == "cluster" {
			advice = "; \"highlander tls node NAME\" makes a new one"
		}
		switch end := certificate.Ends; {
		case c.now.After(end):
			c.fail(certificate.key, "the certificate expired on %s%s", end.Format(time.DateOnly), advice)
		case end.Sub(c.now) < CertificateWarning:
			c.warn(certificate.key, "the certificate expires on %s%s", end.Format(time.DateOnly), advice)
		}
	}
}
