package config_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"testing"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
)

// If a file has several certificates, the earliest expiry counts. Files that cannot be read are left out.
func TestFirstExpiryOfCertificatesCounts(t *testing.T) {
	began := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	expect.NoError(t, err)
	dir := t.TempDir()
	var chain []byte
	for _, days := range []int{40, 20, 60} {
		template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: began.AddDate(0, 0, days)}
		der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
		expect.NoError(t, err)
		chain = append(chain, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	file := write(t, dir+"/web.pem", string(chain))
	c := config.Default()
	c.Web.ConfigFile = write(t, dir+"/web.yml", "tls_server_config: {cert_file: web.pem}\n")
	c.Cluster.TLS.CertFile = write(t, dir+"/broken.pem", "no certificate")
	c.Cluster.TLS.CAFile = dir + "/gone.pem"
	list := c.Certificates()
	if len(list) != 1 || list[0].Usage != "web" || list[0].File != file || !list[0].Ends.Equal(began.AddDate(0, 0, 20)) {
		t.Errorf("got %+v, want the certificate of the web port that ends after 20 days", list)
	}
}
