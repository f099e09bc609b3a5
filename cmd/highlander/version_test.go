package main

import (
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

func TestRevisionOfModule(t *testing.T) {
	for version, want := range map[string]string{
		"v0.0.0-20260102150405-cb4a8d1c0123":         "cb4a8d1c0123",
		"v1.2.4-0.20260102150405-cb4a8d1c0123+dirty": "cb4a8d1c0123",
		"v1.2.3":  "v1.2.3",
		"(devel)": "",
	} {
		expect.Equal(t, version, revisionOfModule(version), want)
	}
}
