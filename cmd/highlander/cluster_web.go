package main

import (
	"crypto/tls"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/highlander-io/highlander/cmd/internal/clusterinit"
)

// makeWebFiles returns the CA, the certificate and the logins for the web port of a new cluster. It also sets
// plan.WebFiles.
func (c *invocation) makeWebFiles(plan *clusterinit.Plan) ([]newFile, error) {
	caCertificate, caKey, err := issueCertificate("ca", nil, caTemplate(), c.now(), caDays)
	if err != nil {
		return nil, err
	}
	ca, err := tls.X509KeyPair(caCertificate, caKey)
	if err != nil {
		return nil, err
	}
	if err := c.issueWebCertificate(plan, &ca, []string{clusterinit.WebName}); err != nil {
		return nil, err
	}
	webFile, forPrometheus, err := clusterinit.NewLogins()
	if err != nil {
		return nil, err
	}
	forPrometheus[clusterinit.WebCA] = caCertificate
	dir := filepath.Join(plan.Dir, clusterinit.WebDir)
	files := slices.Concat(filesIn(dir, map[string][]byte{"ca.crt": caCertificate, "ca.key": caKey}),
		filesIn(dir, plan.WebFiles), filesIn(filepath.Join(plan.Dir, clusterinit.PrometheusDir), forPrometheus))
	plan.WebFiles[clusterinit.WebFile] = webFile
	return append(files, newFile{filepath.Join(plan.Dir, clusterinit.WebFile), webFile}), nil
}

// issueWebCertificate sets plan.WebFiles to a new key, and a certificate for hosts and for all nodes.
func (c *invocation) issueWebCertificate(plan *clusterinit.Plan, ca *tls.Certificate, hosts []string) error {
	for _, n := range plan.Nodes() {
		hosts = append(hosts, n.WebHost())
	}
	certificate, key, err := issueCertificate("web", ca, nodeTemplate("web", hosts...), c.now(), nodeDays)
	plan.WebFiles = map[string][]byte{clusterinit.WebCertificate: certificate, clusterinit.WebKey: key}
	return err
}

// renewWebFiles sets plan.WebFiles for an existing cluster, and renews the web certificate if it lacks the address of
// a new or moved node. It leaves a certificate from any other CA to the operator.
func (c *invocation) renewWebFiles(plan *clusterinit.Plan) (updates []clusterinit.Update, err error) {
	dir := filepath.Join(plan.Dir, clusterinit.WebDir)
	issuers := readCertificates(filepath.Join(dir, "ca.crt"))
	inUse := readCertificates(filepath.Join(plan.Dir, plan.Existing[0].Name, clusterinit.WebCertificate))
	isOwn := len(issuers) > 0 && len(inUse) > 0 && inUse[0].CheckSignatureFrom(issuers[0]) == nil
	isLacking := func(n clusterinit.Node) bool { return inUse[0].VerifyHostname(n.WebHost()) != nil }
	if len(inUse) > 0 && slices.ContainsFunc(plan.Arrivals(), isLacking) {
		ca, err := tls.LoadX509KeyPair(filepath.Join(dir, "ca.crt"), filepath.Join(dir, "ca.key"))
		if err != nil || !isOwn {
			fmt.Fprintf(c.errOut, "warning: renew %s for the new address, because its CA is not in %s\n",
				clusterinit.WebCertificate, filepath.Join(dir, "ca.key"))
		} else if err := c.issueWebCertificate(plan, &ca, hostsOf(inUse[0])); err != nil {
			return nil, err
		}
		updates = clusterinit.Differences(dir, plan.WebFiles)
	}
	if plan.Base == "" || !plan.IsSecure {
		return updates, nil
	}
	files := map[string][]byte{}
	for _, path := range []string{filepath.Join(plan.Dir, clusterinit.WebFile),
		filepath.Join(dir, clusterinit.WebCertificate), filepath.Join(dir, clusterinit.WebKey)} {
		if files[filepath.Base(path)], err = os.ReadFile(path); err != nil {
			return nil, err
		}
	}
	maps.Copy(files, plan.WebFiles)
	plan.WebFiles = files
	return updates, nil
}

func filesIn(dir string, contents map[string][]byte) (files []newFile) {
	for _, name := range slices.Sorted(maps.Keys(contents)) {
		files = append(files, newFile{filepath.Join(dir, name), contents[name]})
	}
	return files
}
