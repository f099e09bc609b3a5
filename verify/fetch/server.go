package fetch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/relabel"
	"go.yaml.in/yaml/v3"

	"github.com/highlander-io/highlander/verify/compare"
)

// Server is a Prometheus server.
type Server struct {
	*client
	Config ServerConfig
	Types  MetricTypes // set by ReadRules
	// recorded holds the metric names of the recording rules. It is nil unless pushed series can be
	// distinguished from all others.
	recorded map[string]bool
	shown    string // the whole configuration
}

// ServerConfig is the part of a server's configuration that says what it sends.
type ServerConfig struct {
	Global struct {
		ExternalLabels map[string]string `yaml:"external_labels"`
	}
	RemoteWrite []RemoteWrite          `yaml:"remote_write"`
	RemoteRead  []struct{ URL string } `yaml:"remote_read"`
	Scrapes     []scrapeConfig         `yaml:"scrape_configs"`
}

type scrapeConfig struct {
	Path string `yaml:"metrics_path"`
}

// RemoteWrite is an entry of remote_write, of a server or of a node.
type RemoteWrite struct {
	Name                 string
	URL                  string
	Headers              `yaml:",inline"`
	Rules                Rules  `yaml:"write_relabel_configs"`
	SendNativeHistograms bool   `yaml:"send_native_histograms"`
	ConvertNHCBToClassic bool   `yaml:"convert_nhcb_to_classic"`
	ProtobufMessage      string `yaml:"protobuf_message"`
	Mode                 string
}

// Headers are the two keys with which an entry of remote_write sets headers.
type Headers struct {
	Plain  map[string]string                                    `yaml:"headers"`
	Listed map[string]struct{ Values, Secrets, Files []string } `yaml:"http_headers"`
}

// Hidden is the placeholder that a program shows instead of a secret.
const Hidden = "<secret>"

// Header returns the value of a header. The name is case-insensitive. It returns Hidden if the value comes from a
// secret or a file, and "" if the header is not set.
func (h *Headers) Header(name string) string {
	for key, value := range h.Plain {
		if strings.EqualFold(key, name) {
			return value
		}
	}
	for key, header := range h.Listed {
		switch {
		case !strings.EqualFold(key, name):
		case len(header.Values) > 0:
			return header.Values[0]
		case len(header.Secrets)+len(header.Files) > 0:
			return Hidden
		}
	}
	return ""
}

// Rules are relabelling rules as a running program shows them.
type Rules []*relabel.Config

// UnmarshalYAML decodes the rules and restores their empty strings. A running program shows every default value, but
// Prometheus before 3.14 omits an empty replacement or separator, and shows an empty regex as null.
func (r *Rules) UnmarshalYAML(list *yaml.Node) error {
	for _, node := range list.Content {
		rule := new(relabel.Config)
		var shown struct {
			Replacement, Separator string
			Regex                  yaml.Node
		}
		if err := errors.Join(node.Decode(rule), node.Decode(&shown)); err != nil {
			return err
		}
		if shown.Regex.Tag == "!!null" {
			rule.Regex = relabel.MustNewRegexp("")
		}
		rule.Replacement = shown.Replacement
		rule.Separator = shown.Separator
		rule.NameValidationScheme = model.UTF8Validation
		*r = append(*r, rule)
	}
	return nil
}

// OpenServer reads the configuration of a server. It returns ErrSeveralServers, wrapped, for a load balancer's URL.
func OpenServer(ctx context.Context, e Endpoint) (*Server, error) {
	c, err := newClient(e)
	if err != nil {
		return nil, err
	}
	s := &Server{client: c}
	shown, err := getData[struct{ YAML string }](ctx, c, request{path: configPath})
	if hasStatus(err, http.StatusNotFound, http.StatusBadRequest) || errors.Is(err, errNoAPI) || err == nil && shown.YAML == "" {
		return nil, c.fail(errNoAPI, fmt.Errorf("%s does not show a Prometheus configuration at /api/v1/status/config: %s takes the address "+
			"of a Prometheus server, with its route prefix if it has one", c.name, e.URLFlag))
	}
	if err != nil {
		return nil, c.fail(err, c.explain(err))
	}
	s.shown = shown.YAML
	if err := yaml.Unmarshal([]byte(shown.YAML), &s.Config); err != nil {
		return nil, c.fail(errNoAPI, fmt.Errorf("the configuration of %s: %w", c.name, err))
	}
	return s, s.checkSingle(ctx)
}

// Name returns the server's URL without secrets.
func (s *Server) Name() string { return s.name }

// HasConfigOf reports whether two servers show the same configuration.
func (s *Server) HasConfigOf(other *Server) bool { return s.shown == other.shown }

// LabelValues returns the values of a label in the series that match. A server answers for whole blocks, so some values
// may be from outside the period.
func (s *Server) LabelValues(ctx context.Context, name string, p compare.Period, matchers ...*labels.Matcher) ([]string, error) {
	query := url.Values{"start": {seconds(p.From)}, "end": {seconds(p.To)}}
	if len(matchers) > 0 {
		query.Set("match[]", SelectorOf(matchers))
	}
	values, err := getData[[]string](ctx, s.client, request{path: "/api/v1/label/" + name + "/values", query: query})
	if err != nil {
		return nil, s.fail(err, s.explain(err))
	}
	return values, nil
}

// agentText matches the errors with which an agent refuses a read and a query.
var agentText = regexp.MustCompile(`WAL-only storage|Prometheus Agent`)

// explain adds the server's URL and the remedy to an error. It recognizes a Prometheus in agent mode, and leaves other
// errors to client.explain.
func (s *Server) explain(err error) error {
	var refused *statusError
	if errors.As(err, &refused) && agentText.MatchString(refused.text) {
		return fmt.Errorf("%s is an agent, which keeps no samples that could be read: name only servers with a database "+
			"of their own", s.name)
	}
	return s.client.explain(err)
}

var errNoAPI = errors.New("the response is not from a Prometheus API")

// getData returns the data of a response of Prometheus' API. A response that is cut off is requested once more.
func getData[T any](ctx context.Context, c *client, r request) (T, error) {
	data, err := getDataOnce[T](ctx, c, r)
	if errors.Is(err, errCutOff) {
		return getDataOnce[T](ctx, c, r)
	}
	return data, err
}

func getDataOnce[T any](ctx context.Context, c *client, r request) (T, error) {
	var body struct {
		Status   string
		Data     T
		Warnings []string
	}
	response, err := c.do(ctx, r)
	if err != nil {
		return body.Data, err
	}
	defer response.Body.Close()
	err = json.NewDecoder(newLimitedBody(response.Body)).Decode(&body)
	if errors.Is(err, errTooLarge) || errors.Is(err, errCutOff) {
		return body.Data, err
	}
	if errors.Is(err, io.ErrUnexpectedEOF) { // without a declared length, only the JSON shows it
		return body.Data, fmt.Errorf("%w; try again", errCutOff)
	}
	if err != nil || body.Status != "success" {
		return body.Data, errNoAPI
	}
	// A server with remote_read warns that it cannot get label values from the remote endpoint. Its local values are
	// still complete.
	isAboutRemoteRead := func(warning string) bool { return strings.HasSuffix(warning, "not implemented") }
	return body.Data, errPartial(slices.DeleteFunc(body.Warnings, isAboutRemoteRead))
}

// errPartial returns an error if a response has warnings, which mean that a part of it may be missing.
func errPartial(warnings []string) error {
	if len(warnings) == 0 {
		return nil
	}
	return fmt.Errorf("the response may be partial, so it cannot be used; try again when this is resolved: %s",
		errorText([]byte(strings.Join(warnings, "; "))))
}

// ReadRules reads the server's flags and recording rules, so that MayBePushed can tell which metrics may have been
// pushed to it. It also sets Types. If a proxy denies access to these endpoints, that is not an error: no metric counts
// as pushed, and no type is known.
func (s *Server) ReadRules(ctx context.Context) error {
	if err := s.failUnlessDenied(s.readRules(ctx)); err != nil {
		return err
	}
	return s.failUnlessDenied(s.readTypes(ctx))
}

func (s *Server) failUnlessDenied(err error) error {
	refused, isRefused := errors.AsType[*statusError](err)
	if err == nil || errors.Is(err, errNoAPI) || isRefused && refused.status < http.StatusInternalServerError {
		return nil
	}
	return s.fail(err, s.explain(err))
}

// readRules sets s.recorded to the names of the recording rules, if the server accepts pushed samples and does not
// federate. A series without a target then counts as pushed unless a rule records it. Otherwise s.recorded stays nil.
func (s *Server) readRules(ctx context.Context) error {
	// Federated series have labels and timestamps of their own, just as pushed ones do.
	if slices.ContainsFunc(s.Config.Scrapes, func(c scrapeConfig) bool { return strings.HasSuffix(c.Path, "/federate") }) {
		return nil
	}
	flags, err := getData[map[string]string](ctx, s.client, request{path: "/api/v1/status/flags"})
	if err != nil || !hasReceiver(flags) {
		return err
	}
	type ruleGroup struct{ Rules []struct{ Name string } }
	recording := request{path: "/api/v1/rules", query: url.Values{"type": {"record"}}}
	listed, err := getData[struct{ Groups []ruleGroup }](ctx, s.client, recording)
	if err != nil {
		return err
	}
	s.recorded = map[string]bool{}
	for _, group := range listed.Groups {
		for _, rule := range group.Rules {
			s.recorded[rule.Name] = true
		}
	}
	return nil
}

// hasReceiver reports whether a server's flags let it accept pushed samples, by remote write or OTLP.
func hasReceiver(flags map[string]string) bool {
	if strings.Contains(flags["enable-feature"], "-write-receiver") { // as Prometheus 2 turns on either of them
		return true
	}
	return flags["web.enable-otlp-receiver"] == "true" || flags["web.enable-remote-write-receiver"] == "true"
}

// MayBePushed reports whether the server accepts pushed samples and has no recording rule for metric.
// Call ReadRules first.
func (s *Server) MayBePushed(metric string) bool { return s.recorded != nil && !s.recorded[metric] }

var (
	unknownField = regexp.MustCompile(`(?s)^(line \d+): field (.*) not found in type`)
	errorLine    = regexp.MustCompile(`^line \d+`)
)

// explainYAMLError rewords the errors about an HTTP configuration file, which would quote passwords and name Go types.
func explainYAMLError(err error, content string) error {
	if strings.Contains(err.Error(), "unknown anchor") {
		return errors.New("not valid YAML: a value that begins with * needs quotes")
	}
	types, is := errors.AsType[*yaml.TypeError](err)
	if !is {
		return err
	}
	var texts []string
	for _, text := range types.Errors {
		switch m := unknownField.FindStringSubmatch(text); {
		case m == nil:
			text = errorLine.FindString(text) + ": a key is repeated, or its value has the wrong form; " +
				"expected the syntax of Prometheus, such as basic_auth: {username: USER, password_file: FILE}"
		case regexp.MustCompile(regexp.QuoteMeta(m[2]) + `:\s`).MatchString(content):
			text = m[1] + ": unknown key " + m[2]
		default: // it may be the rest of a password
			text = m[1] + ": a key has no value: put a space after each colon, and quotes around a value with a comma"
		}
		texts = append(texts, text)
	}
	return errors.New(strings.Join(texts, "; "))
}
