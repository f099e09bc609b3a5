package prompeer

import (
	"cmp"
	"fmt"
	"reflect"
	"strings"
	"testing"

	promconfig "github.com/prometheus/prometheus/config"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
)

// entriesOf returns a YAML mapping for each key of a type, at any depth, with only that key and no value.
func entriesOf(t reflect.Type) (entries []string) {
	switch t.Kind() {
	case reflect.Pointer:
		return entriesOf(t.Elem())
	case reflect.Struct:
	default:
		return nil
	}
	for field := range t.Fields() {
		tag, isKey := field.Tag.Lookup("yaml")
		name, options, _ := strings.Cut(tag, ",")
		switch {
		case !isKey || name == "-" || options == "inline" && field.Type.Kind() == reflect.Map:
		case options == "inline":
			entries = append(entries, entriesOf(field.Type)...)
		default:
			name = cmp.Or(name, strings.ToLower(field.Name))
			entries = append(entries, "{"+name+": null}")
			for _, inner := range entriesOf(field.Type) {
				entries = append(entries, "{"+name+": "+inner+"}")
			}
		}
	}
	return entries
}

// A newer Prometheus may add a key. highlander must then support it, or list it in config's prometheusKeys.
func TestEveryRemoteWriteKeyOfPrometheusIsKnown(t *testing.T) {
	isUnknown := func(entry string) bool {
		_, _, err := config.Parse([]byte("remote_write: [" + entry + "]"))
		return strings.Contains(fmt.Sprint(err), "unknown key")
	}
	entries := entriesOf(reflect.TypeFor[promconfig.RemoteWriteConfig]())
	for _, entry := range entries {
		expect.Equal(t, entry+" is unknown", isUnknown(entry), false)
	}
	for _, control := range []string{"{tls_config: {ca_file: null}}", "{queue_config: {capacity: null}}"} {
		expect.Equal(t, control+" was tried", strings.Contains(fmt.Sprint(entries), control), true)
		expect.Equal(t, "a misspelling is unknown", isUnknown(strings.Replace(control, ": null", "x: null", 1)), true)
	}
}
