package config

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
)

// Verify has defaults for the flags of the verify and refill commands. Unless Every or RefillGaps is set, the node only
// passes them to those commands, and never calls these URLs automatically. The keys that also exist in StorageVerify
// apply to one destination only; see Config.VerifyOf.
type Verify struct {
	Prometheus           VerifyServers `yaml:"prometheus,flow"`
	PrometheusHTTPConfig string        `yaml:"prometheus_http_config"` // path of a file
	QueryURL             string        `yaml:"query_url"`
	QueryHTTPConfig      string        `yaml:"query_http_config"` // path of a file
	Destination          string        `yaml:"destination"`
	RemoteWrite          string        `yaml:"remote_write"`
	Tenant               string        `yaml:"tenant"`
	Ignore               []string      `yaml:"ignore,flow,omitempty"` // series selectors

	Every      Duration `yaml:"every,omitempty"`       // how often the leader runs verify; 0: never
	RefillGaps bool     `yaml:"refill_gaps,omitempty"` // the leader runs refill for the gaps that highlander has caused
}

const ignoreKey = "verify.ignore"

// validateVerify checks the section verify, and the verify sections of the destinations. If the leader is to run verify
// or refill automatically, they must name the servers and the storage.
func validateVerify(c *checker) {
	v := c.Verify
	addresses := v.Prometheus.URLs()
	for i, address := range addresses {
		c.validateShownURL("verify.prometheus", address, "http://a:9090", "verify.prometheus_http_config")
		if slices.Contains(addresses[:i], address) {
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
	v.Prometheus = v.Prometheus.withPaths(absolutePath)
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

// StorageVerify says how verify and refill query the storage of one destination. Read it with Config.VerifyOf.
type StorageVerify struct {
	QueryURL        string   `yaml:"query_url,omitempty"`
	QueryHTTPConfig string   `yaml:"query_http_config,omitempty"` // path of a file
	Tenant          string   `yaml:"tenant,omitempty"`
	Ignore          []string `yaml:"ignore,flow,omitempty"` // series selectors
}

// VerifyOf returns the section verify as it applies to one destination. Its QueryURL is empty if the destination has none.
//
// The top-level query_url, query_http_config, tenant and ignore belong to the destination that verify.destination names, or
// else to the only one.
func (c *Config) VerifyOf(destination string) Verify {
	var own, top StorageVerify
	if i := slices.IndexFunc(c.RemoteWrite, func(r RemoteWrite) bool { return r.Name == destination }); i >= 0 {
		own = c.RemoteWrite[i].storageVerify()
	}
	if destination != "" && destination == c.topLevelDestination() {
		top = c.Verify.storage()
	}
	v := c.Verify
	v.Destination = destination
	v.QueryURL = cmp.Or(own.QueryURL, top.QueryURL)
	v.QueryHTTPConfig = cmp.Or(own.QueryHTTPConfig, top.QueryHTTPConfig)
	v.Tenant = cmp.Or(own.Tenant, top.Tenant)
	v.Ignore = top.Ignore
	if len(own.Ignore) > 0 {
		v.Ignore = own.Ignore
	}
	return v
}

// topLevelDestination returns the destination to which the storage keys of the top-level section verify apply: the one
// that verify.destination names, or else the only one. Otherwise it returns "".
func (c *Config) topLevelDestination() string {
	if c.Verify.Destination == "" && len(c.RemoteWrite) == 1 {
		return c.RemoteWrite[0].Name
	}
	return c.Verify.Destination
}

// storage returns those keys of the top-level section verify that say how to query one storage. An entry of
// remote_write can have the same keys in a section of its own.
func (v *Verify) storage() StorageVerify {
	return StorageVerify{QueryURL: v.QueryURL, QueryHTTPConfig: v.QueryHTTPConfig, Tenant: v.Tenant, Ignore: v.Ignore}
}

// storageVerify returns the destination's own section verify, which says how to query its storage, or the zero value.
func (r *RemoteWrite) storageVerify() StorageVerify {
	if r.Verify == nil {
		return StorageVerify{}
	}
	return *r.Verify
}

// storageKey is a key of StorageVerify. Its values are sorted, and empty if it is not set.
type storageKey struct {
	name   string
	values []string
}

// keys returns all keys of the section in a fixed order, with normalized values, so that two sections can be compared
// key by key.
func (s StorageVerify) keys() []storageKey {
	return []storageKey{
		{"query_url", unlessEmpty(s.QueryURL)},
		{"query_http_config", unlessEmpty(absolutePath(s.QueryHTTPConfig))},
		{"tenant", unlessEmpty(s.Tenant)},
		{"ignore", slices.Sorted(slices.Values(s.Ignore))},
	}
}

func unlessEmpty(value string) []string {
	if value == "" {
		return nil
	}
	return []string{value}
}

// isSet reports whether any key of this verify section has a value.
func (s StorageVerify) isSet() bool {
	return slices.ContainsFunc(s.keys(), func(k storageKey) bool { return len(k.values) > 0 })
}

// validateStorageVerify checks the query URL and the ignored selectors of a verify section, at the top level or in an
// entry of remote_write. prefix is the path of the section, for errors.
func (c *checker) validateStorageVerify(prefix string, s StorageVerify) {
	if s.QueryURL != "" {
		c.validateShownURL(prefix+"query_url", s.QueryURL, "http://lts:8428", prefix+"query_http_config")
	}
	for _, selector := range s.Ignore {
		if _, err := ParseSelector(selector); err != nil {
			c.fail(prefix+"ignore", "%s", err)
		}
	}
}

// validateDestinationSections checks the section verify in each entry of remote_write. The top-level section verify has
// the same keys, and they apply to one of the destinations. For that destination, a key that is set in both places must
// have the same value.
func (c *checker) validateDestinationSections() {
	top := c.Verify.storage().keys()
	for i := range c.RemoteWrite {
		r, prefix := &c.RemoteWrite[i], destinationKey(i, "verify.")
		own := r.storageVerify()
		if !own.isSet() {
			continue
		}
		c.validateStorageVerify(prefix, own)
		if c.VerifyOf(r.Name).QueryURL == "" {
			c.fail(prefix+"query_url", "expected the storage's query API, without which the other keys of this section have no effect")
		}
		for k, key := range own.keys() {
			isInBoth := r.Name == c.topLevelDestination() && len(key.values) > 0 && len(top[k].values) > 0
			if isInBoth && !slices.Equal(key.values, top[k].values) {
				c.fail(prefix+key.name, "contradicts %s, which also applies to %q; expected the key in one place, or the same value in both",
					c.describeKey("verify."+key.name), r.Name)
			}
		}
	}
}

// validateTopLevelOwner rejects verify.query_url and the other top-level keys about one storage if it is unclear which
// destination they belong to: there are several, and verify.destination names none. It does so only if some entry of
// remote_write has a section verify of its own.
func (c *checker) validateTopLevelOwner() {
	i := slices.IndexFunc(c.RemoteWrite, func(r RemoteWrite) bool { return r.storageVerify().isSet() })
	if i < 0 || c.topLevelDestination() != "" {
		return
	}
	for _, key := range c.Verify.storage().keys() {
		if len(key.values) > 0 {
			c.fail("verify."+key.name, "applies to one destination only; expected verify.destination too, or this key in a section such as %s",
				c.describeKey(destinationKey(i, "verify")))
		}
	}
}

// describeKey returns a key with the line, flag or variable that has set it.
func (c *checker) describeKey(key string) string {
	if at := c.origins.find(key).text; at != "" {
		return key + " (" + at + ")"
	}
	return key
}

const quotedText = `"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|` + "`[^`]*`"

var (
	selectorForm = regexp.MustCompile(`(?s)^\s*([a-zA-Z_:][\w:]*)?\s*(?:\{(.*)\})?\s*$`)
	matcherForm  = regexp.MustCompile(`^\s*([a-zA-Z_]\w*|` + quotedText + `)\s*(?:(=~|!~|!=|=)\s*(` + quotedText + `))?\s*(?:,\s*|$)`)
	operators    = map[string]labels.MatchType{
		"=": labels.MatchEqual, "!=": labels.MatchNotEqual, "=~": labels.MatchRegexp, "!~": labels.MatchNotRegexp,
	}
)

// listedSelector matches one selector in a comma-separated list. Commas within braces belong to the selector.
var listedSelector = regexp.MustCompile(`(?:\{(?:` + quotedText + `|[^}])*\}|[^,])+`)

// ParseSelector parses a PromQL series selector, such as those in verify.ignore. It does not use the Prometheus parser,
// which would import the whole storage layer.
func ParseSelector(selector string) ([]*labels.Matcher, error) {
	errForm := fmt.Errorf(`expected a selector such as node_load1 or {job="node"}, got %q`, selector)
	parts := selectorForm.FindStringSubmatch(selector)
	if parts == nil {
		return nil, errForm
	}
	var matchers []*labels.Matcher
	if parts[1] != "" {
		matchers = append(matchers, labels.MustNewMatcher(labels.MatchEqual, model.MetricNameLabel, parts[1]))
	}
	for rest := strings.TrimSpace(parts[2]); rest != ""; {
		found := matcherForm.FindStringSubmatch(rest)
		if found == nil {
			return nil, errForm
		}
		rest = rest[len(found[0]):]
		name, operator, value := found[1], found[2], found[3]
		if operator == "" && isQuoted(name) {
			name, operator, value = model.MetricNameLabel, "=", name
		}
		name, nameErr := unquote(name)
		value, valueErr := unquote(value)
		if operator == "" || errors.Join(nameErr, valueErr) != nil {
			return nil, errForm
		}
		matcher, err := labels.NewMatcher(operators[operator], name, value)
		if err != nil {
			return nil, err
		}
		matchers = append(matchers, matcher)
	}
	if len(matchers) == 0 {
		return nil, errForm
	}
	return matchers, nil
}

func isQuoted(text string) bool { return strings.IndexAny(text, "\"'`") == 0 }

// unquote returns the value of a PromQL string in any of its three kinds of quotes, or text itself if it has none. Go
// allows only one character in single quotes, so these are rewritten as double quotes first.
func unquote(text string) (string, error) {
	if !isQuoted(text) {
		return text, nil
	}
	if text[0] == '\'' {
		text = `"` + strings.NewReplacer(`\\`, `\\`, `\'`, `'`, `"`, `\"`).Replace(text[1:len(text)-1]) + `"`
	}
	return strconv.Unquote(text)
}
