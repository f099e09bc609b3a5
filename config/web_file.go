package config

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/prometheus/exporter-toolkit/web"
	"go.yaml.in/yaml/v3"
	"golang.org/x/crypto/bcrypt"
)

// WebFile has those parts of a web configuration file that highlander uses itself. Prometheus' toolkit reads the same file for TLS.
type WebFile struct {
	HTTP struct {
		Headers map[string]string `yaml:"headers"`
	} `yaml:"http_server_config"`
	TLS struct {
		CertFile     string   `yaml:"cert_file"`
		Cert         string   `yaml:"cert"`
		ClientAuth   string   `yaml:"client_auth_type"`
		ClientCAFile string   `yaml:"client_ca_file"`
		ClientCA     string   `yaml:"client_ca"`
		AllowedNames []string `yaml:"client_allowed_sans"`
	} `yaml:"tls_server_config"`
	RateLimit map[string]any    `yaml:"rate_limit"`
	Users     map[string]string `yaml:"basic_auth_users"` // hashes of passwords, by user
}

// HasTLS says whether the file turns TLS on.
func (f *WebFile) HasTLS() bool { return f.TLS.CertFile != "" || f.TLS.Cert != "" }

// CheckAllowedNames returns an error if client_allowed_sans would trust the names in a certificate that no CA has signed.
func (f *WebFile) CheckAllowedNames() error {
	if f.TLS.AllowedNames == nil || f.TLS.ClientAuth == "RequireAndVerifyClientCert" {
		return nil
	}
	return fmt.Errorf("with client_allowed_sans, expected client_auth_type RequireAndVerifyClientCert and client_ca_file, "+
		"got %q: anybody can create a self-signed certificate with an allowed name", f.TLS.ClientAuth)
}

// ParseWebFile reads the content of a web configuration file.
func ParseWebFile(content []byte) (*WebFile, error) {
	file := new(WebFile)
	strict := yaml.NewDecoder(bytes.NewReader(content))
	strict.KnownFields(true)
	if line := findHtpasswdLine(content); line > 0 {
		return nil, fmt.Errorf("line %d is in htpasswd format, but YAML needs a space after the colon: "+
			"expected USER: HASH, indented below basic_auth_users", line)
	}
	var doc yaml.Node
	if yaml.Unmarshal(content, &doc) == nil { // a syntax error is reported below
		if len(doc.Content) == 0 || doc.Content[0].Tag == "!!null" { // as after a failed copy or template
			return nil, errors.New("the file is empty: expected TLS settings or users, or {} for neither")
		}
		if err := new(decoder).checkAliases(&doc); err != nil {
			return nil, err
		}
	}
	if err := cmp.Or(yaml.Unmarshal(content, file), strict.Decode(new(web.Config))); err != nil {
		return nil, errors.New(quotedPattern.ReplaceAllString(err.Error(), "")) // the text may contain the hash of a password
	}
	return file, nil
}

// htpasswdLine matches USER:HASH without a space, alone or as the value of a key.
var htpasswdLine = regexp.MustCompile(`^[^#]*[^\s#]:(\$(2[a-z]?|apr1|[156y])\$|\{SHA\})`)

// findHtpasswdLine returns the number of the first line that was pasted from htpasswd, or 0.
func findHtpasswdLine(content []byte) int {
	return 1 + slices.IndexFunc(bytes.Split(content, []byte("\n")), htpasswdLine.Match)
}

// checkPasswordHashes returns an error for a password that is no bcrypt hash. The toolkit's error names no user.
func checkPasswordHashes(path string) error {
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	file, err := ParseWebFile(content)
	if err != nil {
		return err
	}
	for _, user := range slices.Sorted(maps.Keys(file.Users)) {
		if _, err := bcrypt.Cost([]byte(file.Users[user])); err != nil {
			return fmt.Errorf("expected a bcrypt hash as the password of user %q, such as \"htpasswd -nB\" prints",
				maskAfterColon(user))
		}
	}
	return nil
}

// validateWebFile reports settings that the toolkit accepts and highlander does not. Check reports a missing file.
func validateWebFile(c *checker) {
	content, err := os.ReadFile(c.Web.ConfigFile)
	if c.Web.ConfigFile == "" || errors.Is(err, fs.ErrNotExist) {
		return
	}
	var file *WebFile
	if err == nil {
		file, err = ParseWebFile(content)
	}
	if err == nil {
		err = file.CheckAllowedNames()
	}
	switch {
	case err != nil:
		c.fail("web.config_file", "%s: %v", c.Web.ConfigFile, err)
	case len(file.RateLimit) > 0:
		c.fail("web.config_file", "expected no rate_limit in %s: it would respond with 429, and Prometheus drops the samples of such requests", c.Web.ConfigFile)
	default:
		for i, p := range c.Web.Permissions {
			if len(p.Certificates) > 0 && !strings.Contains(file.TLS.ClientAuth, "Verify") {
				c.fail(permissionKey(i, "certificates"), "expected client_auth_type RequireAndVerifyClientCert or VerifyClientCertIfGiven in %s", c.Web.ConfigFile)
			}
			for _, user := range p.Users {
				if _, known := file.Users[user]; !known && !strings.Contains(user, "*") {
					c.fail(permissionKey(i, "users"), "expected a user of basic_auth_users in %s, got %q", c.Web.ConfigFile, user)
				}
			}
		}
	}
}

// Permission says to which tenants and groups some clients may write. All its texts are patterns, in which * stands for any text.
type Permission struct {
	Users        []string `yaml:"users,omitempty"`        // users that the web configuration file names
	Certificates []string `yaml:"certificates,omitempty"` // common names or DNS names of client certificates
	Tenants      []string `yaml:"tenants"`
	Groups       []string `yaml:"groups"`
}

func (p *Permission) setDefaults() { p.Tenants, p.Groups = []string{"*"}, []string{"*"} }

func permissionKey(i int, key string) string { return fmt.Sprintf("web.permissions[%d].%s", i, key) }

func validatePermissions(c *checker) {
	for i, p := range c.Web.Permissions {
		clients := slices.Concat(p.Users, p.Certificates)
		if len(clients) == 0 {
			c.fail(permissionKey(i, "users"), `expected users or certificates ("*" for all), got none`)
		}
		if c.Web.ConfigFile == "" && !slices.Contains(p.Users, "*") && len(clients) > 0 {
			c.fail(permissionKey(i, "users"), "expected web.config_file, in which users and certificates are configured")
		}
		if len(p.Tenants) == 0 {
			c.fail(permissionKey(i, "tenants"), `expected tenants ("*" for all, "" for requests without one), got none`)
		}
		if len(p.Groups) == 0 {
			c.fail(permissionKey(i, "groups"), `expected groups ("*" for all), got none`)
		}
	}
}
