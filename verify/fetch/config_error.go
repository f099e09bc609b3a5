package fetch

import (
	"errors"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"
)

var (
	unknownField = regexp.MustCompile(`(?s)^(line \d+): field (.*) not found in type`)
	errorLine    = regexp.MustCompile(`^line \d+`)
)

// explainYAMLError rewords the errors about an HTTP configuration file, which would quote passwords and name Go types.
func explainYAMLError(err error, content string) error {
	if strings.Contains(err.Error(), "unknown anchor") {
		return errors.New("not valid YAML: a value that begins with * needs quotes")
	}
	types, is := errors.AsType[*yaml.TypeError](err)
	if !is {
		return err
	}
	var texts []string
	for _, text := range types.Errors {
		switch m := unknownField.FindStringSubmatch(text); {
		case m == nil:
			text = errorLine.FindString(text) + ": a key is repeated, or its value has the wrong form; " +
				"expected the syntax of Prometheus, such as basic_auth: {username: USER, password_file: FILE}"
		case regexp.MustCompile(regexp.QuoteMeta(m[2]) + `:\s`).MatchString(content):
			text = m[1] + ": unknown key " + m[2]
		default: // it may be the rest of a password
			text = m[1] + ": a key has no value: put a space after each colon, and quotes around a value with a comma"
		}
		texts = append(texts, text)
	}
	return errors.New(strings.Join(texts, "; "))
}
