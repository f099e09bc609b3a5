package config

import (
	"slices"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"
)

// VerifyServer is an entry of verify.prometheus. In YAML it is a plain URL, unless it has its own HTTP settings.
// Those are in a file, because verify and refill read the node's configuration with all secrets masked.
type VerifyServer struct {
	URL        string `yaml:"url"`
	HTTPConfig string `yaml:"http_config"` // path of a file; empty: verify.prometheus_http_config
}

// serverKeys is a VerifyServer without its YAML methods.
type serverKeys VerifyServer

// MarshalYAML implements yaml.Marshaler.
func (s VerifyServer) MarshalYAML() (any, error) {
	if s.HTTPConfig == "" {
		return s.URL, nil
	}
	return serverKeys(s), nil
}

// UnmarshalYAML implements yaml.Unmarshaler.
func (s *VerifyServer) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind == yaml.ScalarNode {
		return n.Decode(&s.URL)
	}
	return n.Decode((*serverKeys)(s))
}

// VerifyServers is the value of verify.prometheus. Its text form, for flags and variables, is a list of URLs.
type VerifyServers []VerifyServer

// URLs returns the URL of each server.
func (list VerifyServers) URLs() (urls []string) {
	for _, s := range list {
		urls = append(urls, s.URL)
	}
	return urls
}

func (list VerifyServers) String() string { return strings.Join(list.URLs(), ",") }

// UnmarshalText implements encoding.TextUnmarshaler.
func (list *VerifyServers) UnmarshalText(text []byte) error {
	*list = nil
	for address := range strings.FieldsFuncSeq(string(text), func(r rune) bool { return r == ',' || unicode.IsSpace(r) }) {
		*list = append(*list, VerifyServer{URL: address})
	}
	return nil
}

// withPaths returns a copy in which change has been applied to the path of each file.
func (list VerifyServers) withPaths(change func(path string) string) VerifyServers {
	list = slices.Clone(list)
	for i := range list {
		list[i].HTTPConfig = change(list[i].HTTPConfig)
	}
	return list
}
