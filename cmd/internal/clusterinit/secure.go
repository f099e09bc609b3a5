package clusterinit

import (
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"
	"golang.org/x/crypto/bcrypt"

	"github.com/highlander-io/highlander/config"
)

// The files for TLS and logins on the web port. All nodes share one certificate, which has its own CA in WebDir.
const (
	WebDir         = "web"
	WebFile        = "web.yml"
	WebCertificate = "web.crt"
	WebKey         = "web.key"
	WebCA          = "web-ca.crt" // in PrometheusDir
	// WebName is the name that HAProxy expects in the certificate. It need not exist in DNS.
	WebName = "highlander.example"

	writers     = "prometheus.*"
	manualSteps = "docs/clusters.md#add-tls-and-logins-to-a-running-cluster"
)

// hasSecureKeys reports whether a web section has the keys that setWebKeys writes.
func hasSecureKeys(web config.Web) bool {
	isForWriters := func(p config.Permission) bool { return slices.Contains(p.Users, writers) }
	return web.ConfigFile == WebFile && slices.ContainsFunc(web.Permissions, isForWriters)
}

// SetSecure turns on TLS and logins for a new cluster. It accepts a cluster that has them, so that the original
// command can be repeated.
func (p *Plan) SetSecure() error {
	switch {
	case p.IsSecure:
	case len(p.Existing) > 0:
		return errors.New("--secure: expected a directory without nodes; for an existing cluster, see " + manualSteps)
	case p.hasWebFile:
		return errors.New("--secure: expected a base file without web.config_file")
	case slices.Contains(namesOf(p.Added), WebDir):
		return fmt.Errorf("--secure: the name %s is reserved for the web certificate", WebDir)
	}
	p.IsSecure = true
	return nil
}

// addsWebKeys reports whether the template lacks the keys for TLS and logins that the nodes need.
func (p *Plan) addsWebKeys() bool { return p.IsSecure && !p.hasWebFile }

// setWebKeys adds its permission last, so that the template's own permissions take precedence.
func setWebKeys(root *yaml.Node) error {
	findOrAddKey(root, "web.config_file").SetString(WebFile)
	list, permission := findOrAddKey(root, "web.permissions"), new(yaml.Node)
	*list = yaml.Node{Kind: yaml.SequenceNode, Content: append(list.Content, permission)}
	return permission.Encode(map[string][]string{"users": {writers}})
}

// NewLogins returns the content of WebFile, and the password files of its users by name.
func NewLogins() (webFile []byte, passwords map[string][]byte, _ error) {
	webFile = fmt.Appendf(nil, "tls_server_config:\n  cert_file: %s\n  key_file: %s\nbasic_auth_users:\n",
		WebCertificate, WebKey)
	passwords = map[string][]byte{}
	for _, user := range []string{"prometheus.1", "monitor"} {
		password := rand.Text()
		hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.DefaultCost)
		if err != nil {
			return nil, nil, err
		}
		webFile = fmt.Appendf(webFile, "  %s: %s\n", user, hash)
		passwords[user+".password"] = []byte(password + "\n")
	}
	return webFile, passwords, nil
}
