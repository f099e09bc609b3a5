package urlkey_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/internal/urlkey"
	"github.com/highlander-io/highlander/test/expect"
)

func TestNamesStayReadable(t *testing.T) {
	for _, plain := range []string{
		"", "%zz", "lts:8428",
		"https://0123456789abcdef0123456789abcdef/api/v1/write",
		"https://lts.example/1f0c6a52-77aa-4a3e-9d1b-0123456789ab/push",
		"https://lts.example/dataCollectionRules/dcr-0123456789abcdef0123456789abcdef/api/v1/write",
		"https://123456:xxxxx@lts.example/write?tenant=platform%2Fproduction-frankfurt-01",
	} {
		expect.Equal(t, "the URL", urlkey.Hide(plain), plain)
	}
}

func TestKeysAreMaskedAndStayDifferent(t *testing.T) {
	const mixed, hex = "Qm7Hs1Vt9Kd4Rx6Np3Fj8Wb5Lc2Gy", "9f86d081884c7d659a2feaa0c55ad015"
	for form, keys := range map[string][]string{
		"https://lts.example/KEY/write":           {mixed, hex},
		"lts.example/receive/KEY?db=a":            {mixed, hex},
		"https://KEY:xxxxx@lts.example/write":     {mixed, hex},
		"https://lts.example/write?code=KEY&db=a": {mixed, hex, "Qm7Hs1Vt9Kd/4Rx6Np3Fj8W/b5Lc2Gy", mixed + "%3D%3D"},
	} {
		for _, key := range keys {
			address := strings.Replace(form, "KEY", key, 1)
			shown := urlkey.Hide(address)
			expect.Equal(t, address, regexp.MustCompile(`xxxxx[0-9a-f]{8}`).ReplaceAllString(shown, "KEY"), form)
			expect.Equal(t, "another key looks the same", shown == urlkey.Hide(strings.Replace(form, "KEY", "0"+key, 1)), false)
			expect.Equal(t, "masked twice", urlkey.Hide(shown), shown)
			expect.Equal(t, "the key is found", slices.Contains(urlkey.Find(address), key), true)
		}
	}
}
