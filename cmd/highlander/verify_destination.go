package main

import (
	"errors"
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/internal/humanize"
)

// parseVerifySettings returns a configuration with only the keys that say what to compare. shown is the YAML that a
// node reports as its configuration.
func parseVerifySettings(shown string) (*config.Config, error) {
	var parsed struct {
		Verify      config.Verify
		RemoteWrite []struct {
			Name   string
			Verify *config.StorageVerify
		} `yaml:"remote_write"`
	}
	if err := yaml.Unmarshal([]byte(shown), &parsed); err != nil {
		return nil, fmt.Errorf("the configuration of the node: %w", err)
	}
	c := &config.Config{Verify: parsed.Verify}
	for _, r := range parsed.RemoteWrite {
		c.RemoteWrite = append(c.RemoteWrite, config.RemoteWrite{Name: r.Name, Verify: r.Verify})
	}
	if len(c.RemoteWrite) == 1 { // the status lists a removed destination for another day
		c.Verify.Destination = c.RemoteWrite[0].Name
	}
	return c, nil
}

// chooseDestination decides which destination's storage verify or refill compares, and returns the settings for
// querying it. It sets r.destination, unless --destination or the gap of --gap has already set it. known lists the
// cluster's destinations, and c is the node's configuration.
func (r *comparison) chooseDestination(known []string, c *config.Config) (config.Verify, error) {
	if !r.IsSet("query-url") && c.Verify.QueryURL == "" && len(api.QueryableDestinations(c)) == 0 {
		return c.Verify, nil // checkEndpoints names the missing flags
	}
	if r.destination == "" {
		r.destination = r.defaultDestination(known, c)
	}
	if len(known) == 0 {
		return config.Verify{}, errors.New("the node has no destination")
	}
	if !slices.Contains(known, r.destination) {
		return config.Verify{}, fmt.Errorf("which destination writes to the storage? Set --destination to one of %s", humanize.Names(known))
	}
	if own := c.VerifyOf(r.destination); own.QueryURL != "" {
		return own, nil
	}
	if len(known) > 1 && !r.IsSet("query-url") {
		// Do not fall back to another destination's storage: it would show the samples, and this destination's gaps
		// would be closed by mistake.
		return config.Verify{}, errors.New(api.QueryURLAdvice(r.destination))
	}
	return c.Verify, nil // its credentials still apply if --query-url repeats its URL
}

// defaultDestination returns the destination to compare when --destination is not given, or an empty string if the
// choice is ambiguous. known lists the cluster's destinations. If there are several, the candidates are those with a
// query URL in the configuration c, which must equal --query-url if that is set. Among several candidates, the one that
// verify.destination names wins; QueryableDestinations puts it first.
func (r *comparison) defaultDestination(known []string, c *config.Config) string {
	candidates := api.QueryableDestinations(c)
	if r.IsSet("query-url") {
		candidates = slices.DeleteFunc(candidates, func(name string) bool { return c.VerifyOf(name).QueryURL != r.String("query-url") })
	}
	// A group's gap is missing from every destination, so any of them will do. Refilling it at one destination leaves a
	// separate gap for each of the others.
	mayTakeFirst := r.IsSet("gap") && !r.IsSet("query-url")
	switch {
	case len(known) == 1:
		return known[0]
	case len(candidates) == 0 && !r.IsSet("query-url"):
		return c.Verify.Destination
	case len(candidates) == 0:
		return ""
	case len(candidates) == 1, candidates[0] == c.Verify.Destination, mayTakeFirst:
		return candidates[0]
	}
	return ""
}
