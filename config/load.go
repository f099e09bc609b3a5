package config

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strconv"
	"strings"

	promconfig "github.com/prometheus/common/config"
	"github.com/prometheus/common/model"
	"go.yaml.in/yaml/v3"
)

// Load reads a configuration file. Keys that are not in the file have their defaults. Load does not validate, because flags may still
// change values: apply them to the result, then call Validate.
//
// It replaces ${NAME} in values by what getenv returns. An empty result is an error, unless the
// value has a default: ${NAME:-default}. If getenv is nil, values stay as they are.
func Load(path string, getenv func(name string) string) (Config, []Warning, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return Config{}, nil, fmt.Errorf("configuration file: %w", err)
	}
	c, warnings, err := parse(data, path, getenv)
	if err != nil {
		return Config{}, nil, err
	}
	c.setDirectory(filepath.Dir(path))
	return c, warnings, nil
}

// Parse does the same as Load with the text of a file. Relative paths stay as they are.
func Parse(data []byte) (Config, []Warning, error) { return parse(data, "", nil) }

// LoadStoragePath reads only storage.path of a file, so that commands find a node whose file has an error elsewhere. It
// returns an empty text if the file does not have the key. getenv is as for Load.
func LoadStoragePath(path string, getenv func(name string) string) (string, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("configuration file: %w", err)
	}
	d := &decoder{file: path, getenv: getenv, origins: origins{}}
	root, err := readDocument(data, d)
	dir := ""
	if value := valueOfKey(valueOfKey(root, "storage"), "path"); value != nil {
		d.expandVariables(value, "")
		d.decodeValue(value, reflect.ValueOf(&dir).Elem(), "storage.path")
	}
	return dir, errors.Join(err, joinErrors(d.errs))
}

// parse reads a file. Spaces that are none are errors if the file cannot be read, because they are the likely cause.
func parse(data []byte, file string, getenv func(string) string) (Config, []Warning, error) {
	d := &decoder{file: file, getenv: getenv, origins: origins{}}
	c, warnings, err := d.decodeFile(data)
	spaces := d.findUnicodeSpaces(data)
	if err != nil && len(spaces) > 0 {
		return Config{}, nil, errors.Join(joinErrors(spaces), err)
	}
	for _, space := range spaces {
		warnings = append(warnings, Warning{Origin: space.Origin, Text: space.Text})
	}
	return c, warnings, err
}

func (d *decoder) decodeFile(data []byte) (Config, []Warning, error) {
	c := Default()
	root, err := readDocument(data, d)
	if err != nil {
		return Config{}, nil, err
	}
	if root != nil {
		d.expandVariables(root, "")
	}
	if root != nil && len(d.errs) == 0 { // otherwise the value of a missing variable would be reported too
		d.decodeValue(root, reflect.ValueOf(&c).Elem(), "")
		c.respellChoices()
		c.nameOnlyDestination()
	}
	if len(d.errs) == 0 { // otherwise misspelt keys would also be reported as missing
		for i := range c.RemoteWrite {
			key := fmt.Sprintf("remote_write[%d]", i)
			d.normalizeHTTP(&c.RemoteWrite[i], key)
			d.boundQueueConfig(&c.RemoteWrite[i].QueueConfig, key+".queue_config")
		}
	}
	if len(d.errs) > 0 {
		return Config{}, nil, joinErrors(d.errs)
	}
	c.origins = d.origins
	if root == nil || root.Tag == "!!null" {
		c.emptyFile = d.file
	}
	return c, d.warnings(), nil
}

// readDocument reads the only YAML document of a file. It returns nil if the file is empty.
func readDocument(data []byte, d *decoder) (*yaml.Node, error) {
	var doc, more yaml.Node
	dec := yaml.NewDecoder(bytes.NewReader(data))
	if err := dec.Decode(&doc); errors.Is(err, io.EOF) {
		return nil, nil
	} else if err != nil {
		return nil, d.syntaxError(err)
	}
	if err := dec.Decode(&more); err == nil {
		return nil, &Error{Origin: d.placeOf(more.Line), Text: "a second document: expected one (is there a stray \"---\"?)"}
	} else if !errors.Is(err, io.EOF) {
		return nil, d.syntaxError(err)
	}
	if err := d.checkAliases(&doc); err != nil {
		return nil, err
	}
	return doc.Content[0], nil
}

// anchorPattern matches the error for a password that begins with an asterisk, which YAML reads as a reference.
var anchorPattern = regexp.MustCompile(`unknown anchor '.*' referenced`)

// syntaxError makes the error for a file that is not valid YAML.
func (d *decoder) syntaxError(err error) error {
	text := anchorPattern.ReplaceAllString(err.Error(), "unknown anchor: a value that begins with * needs quotes")
	text = strings.ReplaceAll(text, "found character that cannot start any token", "a line is indented with a tab, or a value begins with @, ` or %: indent with spaces, or quote the value")
	if m := linePattern.FindStringSubmatch(text); m != nil {
		line, _ := strconv.Atoi(m[1])
		return &Error{Origin: d.placeOf(line), Text: "not valid YAML: " + m[2], line: line}
	}
	return &Error{Origin: d.file, Text: "not valid YAML: " + text}
}

// normalizeHTTP lets Prometheus' library check whether the keys of the HTTP client contradict each other. The library also replaces old
// keys, such as bearer_token, by their present form. So this must happen here, and not in Validate.
func (d *decoder) normalizeHTTP(r *RemoteWrite, key string) {
	if err := r.Login.Validate(); err != nil {
		d.errs = append(d.errs, d.origins.newError(key, "%s", err))
	}
	for _, rule := range r.WriteRelabelConfigs {
		if rule != nil {
			rule.NameValidationScheme = model.UTF8Validation // the library needs this value before it uses the rule
		}
	}
}

// boundQueueConfig replaces values that Prometheus allows and highlander does not. So a section of a Prometheus configuration works
// unchanged.
func (d *decoder) boundQueueConfig(q *QueueConfig, key string) {
	warn := func(key string, got, used any) {
		d.bounded = append(d.bounded, Warning{Origin: d.origins.find(key).text, Text: fmt.Sprintf("%s: %v is out of range, using %v instead", key, got, used)})
	}
	if q.MaxShards > shardsMax {
		warn(key+".max_shards", q.MaxShards, shardsMax)
		q.MaxShards = shardsMax
	}
	if q.MinBackoff == 0 { // a backoff that doubles would stay 0
		warn(key+".min_backoff", q.MinBackoff, backoffMin)
		q.MinBackoff = backoffMin
	}
	if q.MaxBackoff < q.MinBackoff {
		warn(key+".max_backoff", q.MaxBackoff, q.MinBackoff)
		q.MaxBackoff = q.MinBackoff
	}
}

// setDirectory makes relative paths relative to dir, the directory of the configuration file. storage.path is left out: it is relative
// to the working directory.
func (c *Config) setDirectory(dir string) {
	for _, path := range []*string{
		&c.Web.ConfigFile, &c.Cluster.TLS.CAFile, &c.Cluster.TLS.CertFile, &c.Cluster.TLS.KeyFile,
		&c.Verify.PrometheusHTTPConfig, &c.Verify.QueryHTTPConfig,
	} {
		*path = promconfig.JoinDir(dir, *path)
	}
	c.Verify.Prometheus = c.Verify.Prometheus.withPaths(func(path string) string { return promconfig.JoinDir(dir, path) })
	for i := range c.RemoteWrite {
		c.RemoteWrite[i].SetDirectory(dir)
		if v := c.RemoteWrite[i].Verify; v != nil {
			v.QueryHTTPConfig = promconfig.JoinDir(dir, v.QueryHTTPConfig)
		}
	}
}

// ExpandEnvFlag is the flag, without dashes, that turns on environment variables in the file.
const ExpandEnvFlag = "config.expand-env"

// variablePattern matches ${NAME} and ${NAME:-default}, optionally preceded by a second $, which escapes the reference.
var variablePattern = regexp.MustCompile(`\$?\$\{([A-Za-z_][A-Za-z0-9_]*)(:-[^}]*)?\}`)

// expandVariables replaces the variables in all values below n. It works on the parsed file, so that the value of a
// variable needs no quoting and cannot add keys. regex is the regex of the relabelling rule to which n belongs, if any.
// In such a rule, ${name} may refer to a named group of the regex, and is then left alone.
func (d *decoder) expandVariables(n *yaml.Node, regex string) {
	if n.Kind == yaml.ScalarNode {
		n.Value = variablePattern.ReplaceAllStringFunc(n.Value, func(reference string) string {
			return d.valueOfVariable(reference, n.Line, regex)
		})
	}
	if own := valueOfKey(n, "regex"); own != nil {
		regex = own.Value
	}
	for i, child := range n.Content {
		if isKey := n.Kind == yaml.MappingNode && i%2 == 0; !isKey {
			d.expandVariables(child, regex)
		}
	}
}

// valueOfVariable returns the replacement for a match of variablePattern. It returns the match unchanged if it names a
// group of the relabelling rule's regex, or if --config.expand-env is off (d.getenv is nil). A variable that is empty
// and has no default is an error.
func (d *decoder) valueOfVariable(reference string, line int, regex string) string {
	match := variablePattern.FindStringSubmatch(reference)
	name, isEscaped := match[1], strings.HasPrefix(reference, "$$")
	fallback, hasFallback := strings.CutPrefix(match[2], ":-")
	switch {
	case !isEscaped && strings.Contains(regex, "<"+name+">"): // a named group of the regex
		return reference
	case d.getenv == nil:
		// The warning does not show the name: it may be a part of a password.
		d.warnOnce(line, "a value with ${…} is taken literally; --"+ExpandEnvFlag+" enables environment variables")
		return reference
	case isEscaped:
		return reference[1:]
	case d.getenv(name) == "" && !hasFallback:
		d.addError(line, "", "the environment variable %s is not set or is empty; to give a default, write ${%[1]s:-TEXT}", name)
	}
	return cmp.Or(d.getenv(name), fallback)
}

// valueOfKey returns the value of a key in a mapping, or nil.
func valueOfKey(n *yaml.Node, key string) *yaml.Node {
	for i := 0; n != nil && n.Kind == yaml.MappingNode && i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == key {
			return resolveAlias(n.Content[i+1])
		}
	}
	return nil
}
