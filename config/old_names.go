package config

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// OldName is a setting of release 0.1.0 that has been renamed or removed. Its old names are still accepted.
type OldName struct {
	Key, Flag       string // as in 0.1.0
	NewKey, NewFlag string // empty if the setting has no effect any more
	instead         string // what has replaced a setting without effect
}

var oldNames = []OldName{
	{Key: "handover.window_bytes", Flag: "handover.window-bytes", NewKey: "standby.buffer_bytes", NewFlag: "standby.buffer-bytes"},
	{Key: "handover.margin", Flag: "handover.margin", NewKey: "standby.margin", NewFlag: "standby.margin"},
	{
		Key: "handover.clock_skew_guard", Flag: "handover.clock-skew-guard",
		NewKey: "standby.clock_skew_guard", NewFlag: "standby.clock-skew-guard",
	},
	{Key: "web.config_file", Flag: "web.config-file", NewKey: "web.config_file", NewFlag: "web.config.file"},
	{Key: "sources.min_coverage", Flag: "sources.min-coverage", instead: "highlander_source_coverage_ratio shows the coverage"},
}

// OldNames returns the settings whose names have changed.
func OldNames() []OldName { return slices.Clone(oldNames) }

// Warning returns the deprecation warning for the old name used. successor is the current name of the same kind: a key,
// a flag or a variable.
func (o OldName) Warning(used, successor string) string {
	if o.NewKey == "" {
		return fmt.Sprintf("%s is deprecated and has no effect; %s", used, o.instead)
	}
	return fmt.Sprintf("%s is deprecated, use %s", used, successor)
}

// currentName translates the key k from release 0.1.0 to its current name, so that old files still load. path is the
// key's full path; the section handover is now standby. An old name gets a warning, which d.bounded collects. Setting
// both names of one setting is an error, so d.spelled remembers which name was seen. If skip is true, the value must
// not be decoded: it is such a duplicate, or the setting no longer has any effect.
func (d *decoder) currentName(k *yaml.Node, path string) (name string, skip bool) {
	if path == "handover" {
		return "standby", false
	}
	for _, o := range oldNames {
		if o.Key == o.NewKey || path != o.Key && path != o.NewKey {
			continue
		}
		if other := d.spelled[o.Key]; other != "" && other != path {
			d.addError(k.Line, path, "the same setting is already set as %s; keep only %s", other, o.NewKey)
			return "", true
		}
		if d.spelled == nil {
			d.spelled = map[string]string{}
		}
		if d.spelled[o.Key] = path; path == o.NewKey {
			break
		}
		d.bounded = append(d.bounded, Warning{Origin: d.placeOf(k.Line), Text: o.Warning(o.Key, o.NewKey)})
		if o.NewKey == "" {
			return "", true
		}
		d.origins[o.NewKey] = d.origins[path]
		_, name, _ = strings.Cut(o.NewKey, ".")
		return name, false
	}
	return k.Value, false
}
