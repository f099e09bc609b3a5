package main

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/highlander-io/highlander/cmd/internal/clusterinit"
	"github.com/highlander-io/highlander/internal/humanize"
)

// How many days certificates are valid by default.
const (
	caDays   = 3650
	nodeDays = 825
)

func tlsCommand(p *program) *cli.Command {
	directory := func() cli.Flag {
		return &cli.StringFlag{Name: "dir", Value: ".", Usage: "`DIR` where to write to, and where the CA is"}
	}
	days := func(n int) cli.Flag {
		return &cli.IntFlag{Name: "days", Value: n, Usage: "`N` how many days it is valid", Action: func(c *cli.Context, n int) error {
			if n < 1 || n > 36500 {
				return usageErrorf(c, "--days: expected 1 to 36500, got %d", n)
			}
			return nil
		}}
	}
	force := func() cli.Flag { return &cli.BoolFlag{Name: "force", Usage: "replace files that exist"} }
	return &cli.Command{
		Name:  "tls",
		Usage: "create the certificates with which the nodes authenticate each other",
		Subcommands: []*cli.Command{
			{Name: "ca", Usage: "create ca.crt and ca.key",
				Description: "Copy ca.crt to every node (--cluster.tls.ca-file). Keep ca.key in a safe place: it signs new nodes. Use this CA for\n" +
					"nothing else, because the cluster port trusts every certificate that it has signed.",
				Flags: []cli.Flag{directory(), days(caDays), force(), outputFlag()}, Action: p.action(makeCA)},
			{Name: "node", ArgsUsage: "NAME", Usage: "create NAME.crt and NAME.key, signed by ca.key",
				Description: "Copy both files to the node (--cluster.tls.cert-file, --cluster.tls.key-file). Replacing them needs no restart.\n" +
					"Nodes do not compare host names. --host is for clients that do, such as those of the web port. Without --host,\n" +
					"a renewed certificate keeps its names.",
				Flags: []cli.Flag{
					directory(),
					&cli.StringSliceFlag{Name: "host", Usage: "`HOST` a name or IP address of the node, besides NAME; repeatable"},
					days(nodeDays), force(), outputFlag(),
				},
				Action: p.action(makeNodeCertificate)},
		},
	}
}

func makeCA(c *invocation) error {
	return makeCertificate(c, "ca", nil, caTemplate())
}

func caTemplate() *x509.Certificate {
	return &x509.Certificate{IsCA: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign}
}

func makeNodeCertificate(c *invocation) error {
	name := c.Args().First()
	if name == "ca" || name != filepath.Base(name) || name == "." || name == ".." {
		return usageErrorf(c.Context, "NAME: expected the name of a node, got %q", name)
	}
	file := filepath.Join(c.String("dir"), "ca")
	ca, err := tls.LoadX509KeyPair(file+".crt", file+".key")
	if err == nil && !ca.Leaf.IsCA {
		err = errors.New(file + ".crt may not sign certificates")
	}
	if err != nil {
		return fmt.Errorf("certificate authority: %w (\"highlander tls ca\" makes it)", err)
	}
	dir, folder := c.String("dir"), filepath.Join(c.String("dir"), name)
	if !clusterinit.HasNodeFolder(dir, name) {
		if hasOwnCA(folder, name) {
			return fmt.Errorf("the certificate in %s has its own CA: to renew it, add --dir %s; nothing was changed",
				folder, humanize.ShellWord(folder))
		}
		if err := checkNotRetired(ca.Leaf, dir); err != nil {
			return err
		}
		return makeCertificate(c, name, &ca, nodeTemplate(name, c.hostsToCertify(dir, name)...))
	}
	if err := checkNotRetired(ca.Leaf, dir, name); err != nil {
		return err
	}
	if err := makeCertificate(c, name, &ca, nodeTemplate(name, c.hostsToCertify(folder, name)...)); err != nil {
		return err
	}
	if !c.Bool("force") {
		fmt.Fprintf(c.errOut, "warning: %s keeps its old certificate; --force renews it too\n", folder)
		return nil
	}
	return renewFolder(c, folder, name)
}

// hasOwnCA reports whether a folder has the certificate NAME.crt and the key of a CA, as the guide's folder web does.
// The cluster's CA must not sign its successor, which would then give full access to the cluster.
func hasOwnCA(folder, name string) bool {
	_, errKey := os.Stat(filepath.Join(folder, "ca.key"))
	_, errCertificate := os.Stat(filepath.Join(folder, name+".crt"))
	return errKey == nil && errCertificate == nil
}

// hostsToCertify returns the values of --host, or else the hosts of the existing certificate NAME.crt in dir.
func (c *invocation) hostsToCertify(dir, name string) []string {
	old := readCertificates(filepath.Join(dir, name+".crt"))
	if c.IsSet("host") || len(old) == 0 {
		return c.StringSlice("host")
	}
	return hostsOf(old[0])
}

func hostsOf(certificate *x509.Certificate) []string {
	hosts := certificate.DNSNames
	for _, ip := range certificate.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	return hosts
}

// successorDir is where the manual's steps make the CA that replaces the one of a directory.
const successorDir = "new"

// checkNotRetired returns an error if a directory shows that its CA was replaced. The nodes would refuse a certificate
// of that CA, or be made to trust a key again that may have leaked.
func checkNotRetired(ca *x509.Certificate, dir string, nodes ...string) error {
	for _, folder := range append([]string{successorDir}, nodes...) {
		file := filepath.Join(dir, folder, "ca.crt")
		trusted := readCertificates(file)
		isSuccessor := func(other *x509.Certificate) bool {
			if folder == successorDir { // times are whole seconds, and here the name of the folder tells the order
				return !other.NotBefore.Before(ca.NotBefore)
			}
			return other.NotBefore.After(ca.NotBefore)
		}
		if !slices.ContainsFunc(trusted, ca.Equal) && slices.ContainsFunc(trusted, isSuccessor) {
			return fmt.Errorf("the CA in %s was replaced by the one in %s: move the new ca.crt and ca.key over the old ones, "+
				"or name their directory with --dir; nothing was changed", filepath.Join(dir, "ca.crt"), file)
		}
	}
	return nil
}

// readCertificates returns the certificates of a PEM file; none if it cannot be read.
func readCertificates(file string) (certificates []*x509.Certificate) {
	content, _ := os.ReadFile(file)
	for block, rest := pem.Decode(content); block != nil; block, rest = pem.Decode(rest) {
		if certificate, err := x509.ParseCertificate(block.Bytes); err == nil {
			certificates = append(certificates, certificate)
		}
	}
	return certificates
}

// renewFolder copies a node's new certificate and key into the folder that `cluster init` has written for it. If they
// come from another CA, it adds that to the folder's CA file.
func renewFolder(c *invocation, folder, name string) error {
	authority, err := os.ReadFile(filepath.Join(c.String("dir"), "ca.crt"))
	if err != nil {
		return err
	}
	bundle, _ := os.ReadFile(filepath.Join(folder, "ca.crt")) // a missing file is written anew
	if !bytes.Contains(bundle, bytes.TrimSpace(authority)) {
		if err := writePrivateFile(filepath.Join(folder, "ca.crt"), slices.Concat(authority, bundle)); err != nil {
			return err
		}
		fmt.Fprintln(c.errOut, "warning: the CA is new: add it to the CA file of every node before you install this certificate")
	}
	for _, file := range []string{name + ".key", name + ".crt"} {
		content, err := os.ReadFile(filepath.Join(c.String("dir"), file))
		if err != nil {
			return err
		}
		if err := writePrivateFile(filepath.Join(folder, file), content); err != nil {
			return err
		}
	}
	c.advise(fmt.Sprintf("renewed the certificate in %s: copy that folder to the node\n", folder))
	return nil
}

func nodeTemplate(name string, hosts ...string) *x509.Certificate {
	template := &x509.Certificate{
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}, // a node is both server and client of the other nodes
	}
	hosts = append([]string{name, "localhost", "127.0.0.1", "::1"}, hosts...)
	for i, host := range hosts {
		if slices.Contains(hosts[:i], host) {
			continue
		}
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	return template
}

// clockSkew is how long before now a new certificate begins to be valid: another node's clock may be behind.
const clockSkew = time.Hour

// makeCertificate makes a key and a certificate, and writes them to NAME.key and NAME.crt. The authority ca signs the certificate. Without
// ca the certificate is signed by its own key. If one of the files exists, it writes nothing, unless --force is given.
func makeCertificate(c *invocation, name string, ca *tls.Certificate, template *x509.Certificate) error {
	file := filepath.Join(c.String("dir"), name)
	for _, path := range []string{file + ".key", file + ".crt"} {
		if _, err := os.Lstat(path); err == nil && !c.Bool("force") {
			return fmt.Errorf("%s exists; --force replaces it", path)
		}
	}
	certificate, key, err := issueCertificate(name, ca, template, c.now(), c.Int("days"))
	if err != nil {
		return err
	}
	if err := os.MkdirAll(c.String("dir"), 0o700); err != nil {
		return err
	}
	if err := writePrivateFile(file+".key", key); err != nil {
		return err
	}
	if err := writePrivateFile(file+".crt", certificate); err != nil {
		return err
	}
	result := struct {
		Written []string `json:"written"`
	}{[]string{file + ".crt", file + ".key"}}
	return c.out.withChanged(true).print(result, func() { fmt.Fprintf(c.out, "wrote %s.crt and %[1]s.key\n", file) })
}

// issueCertificate returns a new certificate and its key, both in PEM. Without ca it is signed by its own key.
func issueCertificate(
	name string, ca *tls.Certificate, template *x509.Certificate, now time.Time, days int,
) (certificatePEM, keyPEM []byte, _ error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, fmt.Errorf("make a key: %w", err)
	}
	template.Subject = pkix.Name{CommonName: name, Organization: []string{"highlander"}}
	template.BasicConstraintsValid = true
	template.NotBefore, template.NotAfter = now.Add(-clockSkew), now.Add(time.Duration(days)*24*time.Hour)
	if ca == nil {
		template.Subject.CommonName = "highlander cluster CA"
		ca = &tls.Certificate{Leaf: template, PrivateKey: key}
	} else if template.NotAfter.After(ca.Leaf.NotAfter) {
		template.NotAfter = ca.Leaf.NotAfter // a certificate must not be valid for longer than the CA that signs it
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, ca.Leaf, &key.PublicKey, ca.PrivateKey)
	if err != nil {
		return nil, nil, fmt.Errorf("sign a certificate for %q: %w", name, err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, nil, fmt.Errorf("write a key: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), nil
}

// writePrivateFile writes a file that only its owner may read. It replaces an existing file atomically.
func writePrivateFile(path string, data []byte) error {
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*") // CreateTemp makes the file with mode 0600
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name())
		return err
	}
	return syncDirectory(filepath.Dir(path)) // otherwise a power failure could leave a new certificate with the old key
}

// syncDirectory makes a rename durable, unless the file system cannot sync directories, as with some shared folders.
func syncDirectory(path string) error {
	dir, err := os.Open(path)
	if errors.Is(err, os.ErrPermission) { // a directory can be writable without being readable
		return nil
	}
	if err != nil {
		return err
	}
	if err = dir.Sync(); errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		err = nil
	}
	return errors.Join(err, dir.Close())
}
