package config

import (
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Verify has defaults for the flags of the verify and refill commands. Unless Every or RefillGaps is set, the node only
// passes them to those commands, and never calls these URLs automatically. The keys that also exist in StorageVerify
// apply to one destination only; see Config.VerifyOf.
type Verify struct {
	Prometheus           []string `yaml:"prometheus,flow"`
	PrometheusHTTPConfig string   `yaml:"prometheus_http_config"` // path of a file
	QueryURL             string   `yaml:"query_url"`
	QueryHTTPConfig      string   `yaml:"query_http_config"` // path of a file
	Destination          string   `yaml:"destination"`
	RemoteWrite          string   `yaml:"remote_write"`
	Tenant               string   `yaml:"tenant"`
	Ignore               []string `yaml:"ignore,flow,omitempty"` // series selectors

	Every      Duration `yaml:"every,omitempty"`       // how often the leader runs verify; 0: never
	RefillGaps bool     `yaml:"refill_gaps,omitempty"` // the leader runs refill for the gaps that highlander has caused
}

const ignoreKey = "verify.ignore"

// validateVerify checks the section verify, and the verify sections of the destinations. If the leader is to run verify
// or refill automatically, they must name the servers and the storage.
func validateVerify(c *checker) {
	v := c.Verify
	for i, address := range v.Prometheus {
		c.validateShownURL("verify.prometheus", address, "http://a:9090", "verify.prometheus_http_config")
		if slices.Contains(v.Prometheus[:i], address) {
			c.fail("verify.prometheus", "expected each server once, got %q twice", ShowURL(address))
		}
	}
	c.validateStorageVerify("verify.", v.storage())
	c.validateDestinationSections()
	c.validateTopLevelOwner()
	isNamed := func(r RemoteWrite) bool { return r.Name == v.Destination }
	if v.Destination != "" && len(c.RemoteWrite) > 0 && !slices.ContainsFunc(c.RemoteWrite, isNamed) {
		c.fail("verify.destination", "expected the name of an entry of remote_write, got %q", v.Destination)
	}
	if v.Every != 0 && time.Duration(v.Every) < time.Minute {
		c.fail("verify.every", "expected 0s, or 1m or more, got %s", v.Every)
	}
	if v.Every != 0 {
		c.validateUnattended("verify.every")
	} else if v.RefillGaps {
		c.validateUnattended("verify.refill_gaps")
	}
}

// validateUnattended checks that the configuration names the servers and the storage for an automatic run of verify or
// refill, because no operator can add flags to it. key is the setting that turns such runs on, and gets the errors.
func (c *checker) validateUnattended(key string) {
	hasOwnURL := slices.ContainsFunc(c.RemoteWrite, func(r RemoteWrite) bool { return r.storageVerify().QueryURL != "" })
	if len(c.Verify.Prometheus) == 0 || c.Verify.QueryURL == "" && !hasOwnURL {
		c.fail(key, "expected verify.prometheus and verify.query_url too; the latter may be in an entry of remote_write")
	}
	if c.Verify.Destination == "" && len(c.RemoteWrite) > 1 && c.Verify.QueryURL != "" && !hasOwnURL {
		c.fail(key, "expected verify.destination too, because remote_write has several entries")
	}
}

// validateShownURL checks a URL that the commands verify and refill read from the running node's configuration. The
// node masks secrets when it shows its configuration, so a URL with credentials would be useless to them. The error
// points to fileKey, the key for a file with the credentials.
func (c *checker) validateShownURL(key, raw, example, fileKey string) {
	if !strings.Contains(raw, "://") {
		raw = "http://" + raw
	}
	u, err := url.Parse(raw)
	switch {
	case err != nil, u.Host == "", u.Scheme != "http" && u.Scheme != "https":
		c.fail(key, "expected a URL such as %s, got %q", example, ShowURL(raw))
	case RedactURL(raw) != u.String():
		c.fail(key, "expected a URL without credentials, got %q; put them in the file that %s names", ShowURL(raw), fileKey)
	}
}

// withAbsolutePaths returns the section with absolute file paths, for a command that runs in another directory.
func (v Verify) withAbsolutePaths() Verify {
	v.PrometheusHTTPConfig = absolutePath(v.PrometheusHTTPConfig)
	v.QueryHTTPConfig = absolutePath(v.QueryHTTPConfig)
	return v
}

func absolutePath(path string) string {
	if absolute, err := filepath.Abs(path); err == nil && path != "" {
		return absolute
	}
	return path
}

// showTenant copies the headers that name a destination's tenant from plain to masked, the copy without secrets that a
// node shows as its configuration. `verify` reads that copy, and needs the tenant for its queries. Hash still masks
// these headers, because older releases must compute the same hash.
func (c *Config) showTenant(masked, plain *RemoteWrite) {
	for name, value := range plain.Headers {
		if c.namesTenant(plain, name) {
			masked.Headers[name] = value
		}
	}
	if plain.HTTP.HTTPHeaders == nil {
		return
	}
	for name, header := range plain.HTTP.HTTPHeaders.Headers {
		if c.namesTenant(plain, name) {
			masked.HTTP.HTTPHeaders.Headers[name] = header
		}
	}
}
