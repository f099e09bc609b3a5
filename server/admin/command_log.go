package admin

import (
	"encoding/json"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/highlander-io/highlander/api"
)

// logCommand logs a command that has succeeded, and who started it.
func logCommand(logger *slog.Logger, r *http.Request, arguments, result slog.Attr) {
	logger = logger.With("command", strings.TrimPrefix(r.URL.Path, Prefix))
	if r.Header.Get(api.UnattendedHeader) != "" {
		logger.LogAttrs(r.Context(), slog.LevelInfo, "a command of an automatic verify or refill was carried out", arguments, result)
		return
	}
	logger.LogAttrs(r.Context(), slog.LevelInfo, "an operator's command was carried out", arguments, result)
}

// namedFields returns the fields of an API value under their JSON names, as in arguments.op=pin.
func namedFields[T any](key string, value T) slog.Attr {
	encoded, err := json.Marshal(value)
	if err != nil {
		return slog.String(key, err.Error())
	}
	return attrOfJSON(key, encoded)
}

// attrOfJSON converts a JSON value to a log attribute, and an object to a group of attributes. Null and the empty
// string become the empty attribute, which slog omits.
func attrOfJSON(key string, encoded json.RawMessage) slog.Attr {
	var text string
	if json.Unmarshal(encoded, &text) == nil { // also null
		if text == "" {
			return slog.Attr{}
		}
		return slog.String(key, text)
	}
	var object map[string]json.RawMessage
	if json.Unmarshal(encoded, &object) != nil { // a number, a boolean or a list
		return slog.String(key, string(encoded))
	}
	var fields []slog.Attr
	for _, name := range slices.Sorted(maps.Keys(object)) {
		fields = append(fields, attrOfJSON(name, object[name]))
	}
	return slog.GroupAttrs(key, fields...)
}
