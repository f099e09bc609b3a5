package config_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
)

// CFG-2: every scalar key of the configuration file has a setting, and so a flag of `run`.
func TestEveryKeyIsASetting(t *testing.T) {
	var got []string
	for _, s := range config.Settings() {
		got = append(got, s.Key)
		if variable := "HIGHLANDER_" + strings.ToUpper(strings.ReplaceAll(s.Key, ".", "_")); config.EnvName(s.Flag()) != variable {
			t.Errorf("%s: the variable is %s, want %s", s.Key, config.EnvName(s.Flag()), variable)
		}
	}
	want, _ := scalars(config.Config{})
	if !slices.Equal(got, want) {
		t.Errorf("settings\n%q\nstructs\n%q", got, want)
	}
}

func keyOf(field reflect.StructField) string {
	key, _, _ := strings.Cut(field.Tag.Get("yaml"), ",")
	return key
}

// scalars returns the keys of a configuration in order, and their values as flags have them. It leaves out lists of sections.
func scalars(c config.Config) (keys []string, values map[string]string) {
	values = map[string]string{}
	var walk func(section reflect.Value, prefix string)
	walk = func(section reflect.Value, prefix string) {
		for field, value := range section.Fields() {
			switch key := prefix + keyOf(field); {
			case field.Type == reflect.TypeFor[config.VerifyServers]():
				keys, values[key] = append(keys, key), fmt.Sprint(value)
			case !field.IsExported() || value.Kind() == reflect.Slice && field.Type.Elem().Kind() == reflect.Struct:
			case value.Kind() == reflect.Struct:
				walk(value, key+".")
			case value.Kind() == reflect.Slice:
				keys, values[key] = append(keys, key), strings.Join(value.Interface().([]string), ",")
			default:
				keys, values[key] = append(keys, key), fmt.Sprint(value)
			}
		}
	}
	walk(reflect.ValueOf(c), "")
	return keys, values
}

// Each setting has the same value when it is read from a file, set by a flag, and read from the file that Marshal writes.
func TestSettingsKeepTheirValues(t *testing.T) {
	// The hash of full is fixed, so keys that are newer than that hash are added here.
	file := strings.NewReplacer("password: p", "password_file: /p", "max_share:", "retention: 2d, max_share:",
		"request_weight:", "tenant_headers: [X-Team]\n  request_weight:").Replace(full)
	file += `
verify: {prometheus: ["a:9090"], prometheus_http_config: /p.yml, query_url: "lts:8428", query_http_config: /q.yml,
  destination: lts, remote_write: highlander, tenant: team, ignore: [go_info], every: 1d, refill_gaps: true}`
	c := mustParse(t, file)
	out, err := c.Marshal()
	expect.NoError(t, err)
	again, _, err := config.Parse(out)
	if err != nil || again.Hash() != c.Hash() {
		t.Fatalf("another configuration came back, %v:\n%s", err, out)
	}
	for _, s := range config.Settings() {
		get := func(c config.Config) string {
			_, values := scalars(c)
			return values[s.Key]
		}
		want, set := get(c), config.Default()
		if err := set.Set(s.Key, want, "--"+s.Flag()); err != nil {
			t.Errorf("%s: %v", s.Key, err)
		}
		if want == s.Default() || get(set) != want || get(again) != want {
			t.Errorf("%s: %q in the file, %q by default, %q when set, %q when written", s.Key, want, s.Default(), get(set), get(again))
		}
		expect.Equal(t, "default of "+s.Key, s.Default(), get(config.Default()))
		if s.Usage == "" || s.Bool() == strings.Contains(s.Usage, "`") {
			t.Errorf("%s: usage %q names no value, or one for a switch", s.Key, s.Usage)
		}
	}
}

func TestSetErrors(t *testing.T) {
	for _, tt := range []struct{ key, value, want string }{
		{"storage.max_bytes", "x", `flag: storage.max_bytes: expected a size such as 512MiB, 20GiB or 20GB, got "x"`},
		{"sources.max_lag", "x", `flag: sources.max_lag: expected a duration such as 500ms, 15s, 1m or 1d, got "x"`},
		{"cluster.insecure", "x", `flag: cluster.insecure: expected true or false, got "x"`},
		{"none", "x", `flag: unknown key "none"`},
	} {
		c := config.Default()
		if err := c.Set(tt.key, tt.value, "flag"); err == nil || err.Error() != tt.want {
			t.Errorf("%s: got %v, want %s", tt.key, err, tt.want)
		}
	}
}

func TestDestinationsFromFlagsGetReservedNames(t *testing.T) {
	c := mustParse(t, "remote_write: [{name: lts, url: http://x}]")
	before := c
	c.AddRemoteWrite("http://a/?x=1,2", "--remote-write.url")
	c.AddRemoteWrite("http://b", "--remote-write.url")
	expect.NoError(t, c.Validate())
	if len(before.RemoteWrite) != 1 || len(c.RemoteWrite) != 3 {
		t.Fatalf("before %d, after %d", len(before.RemoteWrite), len(c.RemoteWrite))
	}
	for i, want := range []string{"lts", "remote-0", "remote-1"} {
		if got := c.RemoteWrite[i]; got.Name != want || got.Positional != (i > 0) {
			t.Errorf("destination %d: %q, positional %t", i, got.Name, got.Positional)
		}
	}
	c.AddRemoteWrite("nonsense", "--remote-write.url")
	want := `--remote-write.url: remote_write[3].url: expected a URL such as http://lts.example/api/v1/write, got "nonsense"`
	if err := c.Validate(); err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestParseBytes(t *testing.T) {
	for _, tt := range []struct {
		text string
		want config.Bytes
		back string
	}{
		{"0", 0, "0"}, {"1", 1, "1B"}, {"1024", config.KiB, "1KiB"}, {"20GiB", 20 * config.GiB, "20GiB"},
		{"20GB", 20e9, "20GB"}, {"20 GB", 20e9, "20GB"},
		{"1.5KiB", 1536, "1KiB512B"}, {"0.5MB", 500000, "500KB"}, {"3kB", 3000, "3KB"}, {"7B", 7, "7B"}, {"1PiB", 1 << 50, "1PiB"}, {"2TB", 2e12, "2TB"},
	} {
		var got, again config.Bytes
		err := got.UnmarshalText([]byte(tt.text))
		if err != nil || got != tt.want || got.String() != tt.back {
			t.Errorf("%q: got %d (%s), %v; want %d (%s)", tt.text, got, got, err, tt.want, tt.back)
		}
		if err := again.UnmarshalText([]byte(got.String())); err != nil || again != got {
			t.Errorf("%q: %s read again is %d, %v", tt.text, got, again, err)
		}
	}
	for _, text := range []string{"", "GiB", "-1", "+1", "1e3", "0x10", "1/2", "1.2.3", "5gig", "1.5", "9000PiB", "9223372036854775808", "1 GiB 2", "."} {
		if err := new(config.Bytes).UnmarshalText([]byte(text)); err == nil {
			t.Errorf("%q was read", text)
		}
	}
}

func TestNearestFindsMisspelledKey(t *testing.T) {
	valid := []string{"bind_address", "advertise_address", "join", "tls", "insecure"}
	for wrong, want := range map[string]string{
		"bindd_address": "bind_address", "bind-address": "bind_address", "Join": "join", "jion": "join", "secure": "insecure", "xyzzy": "", "": "",
	} {
		if got, _ := config.Nearest(wrong, valid); want != "" && got != want {
			t.Errorf("%q: got %q, want %q", wrong, got, want)
		}
		if _, ok := config.Nearest(wrong, valid); ok != (want != "") {
			t.Errorf("%q: found %t", wrong, ok)
		}
	}
}
