package fetch_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify/fetch"
)

func TestErrorsOfAnHTTPConfigurationShowNoPassword(t *testing.T) {
	for content, want := range map[string]string{
		"basic_auth: {password: abc,HUSH}": "quotes around a value",
		"basic_auth: u:HUSH":               "line 1: a key is repeated, or its value has the wrong form",
		"basic_auth: {password: *HUSH}":    "needs quotes",
		"basic_auth: {pasword: HUSH}":      "line 1: unknown key pasword",
	} {
		file := filepath.Join(t.TempDir(), "http.yml")
		expect.NoError(t, os.WriteFile(file, []byte(content), 0o600))
		_, err := fetch.NewStorage(t.Context(), fetch.Endpoint{URL: "http://lts", ConfigFile: file}, fetch.Tenant{})
		if got := fmt.Sprint(err); !strings.Contains(got, want) || strings.Contains(got, "HUSH") {
			t.Errorf("%s: got %q, want %q", content, got, want)
		}
	}
}
