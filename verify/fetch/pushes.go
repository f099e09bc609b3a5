package fetch

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// ReadRules reads the server's flags and recording rules, so that MayBePushed can tell which metrics may have been
// pushed to it. If a proxy denies access to these endpoints, that is not an error, and no metric counts as pushed.
func (s *Server) ReadRules(ctx context.Context) error {
	err := s.readRules(ctx)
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
	flags, err := getData[map[string]string](ctx, s.client, "/api/v1/status/flags", nil)
	if err != nil || !hasReceiver(flags) {
		return err
	}
	type ruleGroup struct{ Rules []struct{ Name string } }
	listed, err := getData[struct{ Groups []ruleGroup }](ctx, s.client, "/api/v1/rules", url.Values{"type": {"record"}})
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
