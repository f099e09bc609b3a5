package transport

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
)

// TLSFiles are the names of PEM files: the cluster's certificate authority, and this node's certificate and key. Changed files are read
// again, so a new certificate needs no restart.
type TLSFiles struct{ CAFile, CertFile, KeyFile string }

func (f TLSFiles) enabled() bool { return f != TLSFiles{} }

// nodeUsages are the extended key usages that a node's certificate must have, because a node is both server and client. Certificates for
// other purposes, from the same authority, lack one of them.
var nodeUsages = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}

var errCertificate = errors.New("certificate refused")

var errUsages = errors.New("it is not for a cluster node: want the extended key usages server and client authentication, as `highlander tls node` sets them")

// certificates keeps the parsed TLS files until one of the files changes.
type certificates struct {
	files TLSFiles

	mu     sync.Mutex
	config *tls.Config
	pem    [3][]byte // contents of the files from which config was made: authority, certificate and key
}

// loadCertificates reads the TLS files. It returns nil if none are configured.
func loadCertificates(files TLSFiles) (*certificates, error) {
	if !files.enabled() {
		return nil, nil
	}
	if files.CAFile == "" || files.CertFile == "" || files.KeyFile == "" {
		return nil, errors.New("cluster.tls needs all of ca_file, cert_file and key_file")
	}
	c := &certificates{files: files}
	_, err := c.currentConfig()
	return c, err
}

// currentConfig returns the TLS configuration for a handshake. It reads the files each time, which costs little beside the handshake.
func (c *certificates) currentConfig() (*tls.Config, error) {
	var pem [3][]byte
	for i, path := range []string{c.files.CAFile, c.files.CertFile, c.files.KeyFile} {
		var err error
		if pem[i], err = os.ReadFile(path); err != nil {
			return nil, fmt.Errorf("cluster TLS: %w", err)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.config == nil || !slices.EqualFunc(pem[:], c.pem[:], bytes.Equal) {
		config, err := newTLSConfig(pem)
		if err != nil {
			return nil, fmt.Errorf("cluster TLS: %s, %s: %w", c.files.CAFile, c.files.CertFile, err)
		}
		c.config, c.pem = config, pem
	}
	return c.config, nil
}

// newTLSConfig returns a TLS configuration in which each side checks the other's certificate: the cluster's authority must have signed it
// for a cluster node. Host names are not compared, because a node may be reached by any name. The greeting names the node by its UUID.
func newTLSConfig(pem [3][]byte) (*tls.Config, error) {
	authority := x509.NewCertPool()
	if !authority.AppendCertsFromPEM(pem[0]) {
		return nil, errors.New("the CA file contains no certificate")
	}
	own, err := tls.X509KeyPair(pem[1], pem[2])
	if err != nil {
		return nil, err
	}
	if !hasNodeUsages(own.Leaf) {
		return nil, errUsages
	}
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           []tls.Certificate{own},
		ClientAuth:             tls.RequireAnyClientCert,
		SessionTicketsDisabled: true,
		InsecureSkipVerify:     true, // VerifyConnection checks the certificates instead, on both sides
		VerifyConnection:       func(state tls.ConnectionState) error { return verifyNode(state.PeerCertificates, authority) },
	}, nil
}

func hasNodeUsages(certificate *x509.Certificate) bool {
	return !slices.ContainsFunc(nodeUsages, func(usage x509.ExtKeyUsage) bool { return !slices.Contains(certificate.ExtKeyUsage, usage) })
}

// verifyNode checks that the authority has signed the other side's certificate, for a cluster node. The chain begins with that certificate.
func verifyNode(chain []*x509.Certificate, authority *x509.CertPool) error {
	if len(chain) == 0 {
		return errors.New("the other side sent no certificate")
	}
	between := x509.NewCertPool()
	for _, certificate := range chain[1:] {
		between.AddCert(certificate)
	}
	var err error
	if !hasNodeUsages(chain[0]) {
		err = errUsages
	}
	for _, usage := range nodeUsages { // an authority in between may be allowed to sign for one usage only
		if err == nil {
			_, err = chain[0].Verify(x509.VerifyOptions{Roots: authority, Intermediates: between, KeyUsages: []x509.ExtKeyUsage{usage}})
		}
	}
	if err != nil {
		return fmt.Errorf("%w: %s: %w", errCertificate, chain[0].Subject, err)
	}
	return nil
}

// IsCertificateError reports whether a connection failed because one side has refused the certificate of the other side.
func IsCertificateError(err error) bool {
	var alert *net.OpError
	return errors.Is(err, errCertificate) || errors.As(err, &alert) && alert.Op == "remote error"
}
