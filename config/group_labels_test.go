package config_test

import (
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/highlander-io/highlander/test/expect"
)

func TestListOfGroupLabelsIsPrintedAsItWasRead(t *testing.T) {
	read := mustParse(t, "sources:\n  labels:\n    - {group: [cluster, prometheus], replica: r}\n    - {group: [site], replica: s}")
	text := string(expect.Value(yaml.Marshal(read.Sources.Labels)))
	expect.Equal(t, "printed", strings.Join(strings.Fields(text), " "), "- group: [cluster, prometheus] replica: r - group: site replica: s")
}
