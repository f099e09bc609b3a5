package bundle

import (
	"regexp"
	"strings"

	"github.com/highlander-io/highlander/config"
)

// A node masks what it knows to be a secret. A bundle may be published, so it also masks what only might be one: all
// URL parameters, path segments that look like keys, and the identifiers of an AWS account.

var (
	urlPattern = regexp.MustCompile(`([a-z][a-z0-9]*://)([^\s"\\/?]*@)?([^\s"\\/?]*)([^\s"\\?]*)(\?(?:[^\s"\\]|\\u0026)*)?`)
	// JSON has \u0026 for the & between two parameters.
	parameterPattern = regexp.MustCompile(`(\?|&|\\u0026)([^=&\\]*=)?([^&\\]*)`)
	awsPattern       = regexp.MustCompile(`(?m)^( *(?:access_key|external_id|role_arn): )(.+)$`)
	// The arguments in a stack trace are raw memory.
	argumentsPattern = regexp.MustCompile(`(?m)\([^()\n]*0x[^()\n]*\)$`)
)

// keyBytesMin is the length from which a text with a digit is assumed to be a generated key.
const keyBytesMin = 16

// mask removes possible secrets from the text files.
func mask(files []File) {
	m := masker{keys: map[string]bool{}}
	for i := range files {
		if f := &files[i]; isText(f) {
			f.Content = []byte(m.maskText(string(f.Content)))
		}
	}
	var pairs []string // a storage's error may repeat a key outside its URL
	for key := range m.keys {
		pairs = append(pairs, key, config.URLMask)
	}
	keys := strings.NewReplacer(pairs...)
	for i := range files {
		if f := &files[i]; isText(f) {
			f.Content = []byte(keys.Replace(string(f.Content)))
		}
	}
}

func isText(f *File) bool { return !strings.HasSuffix(f.Name, ".pprof") }

// masker remembers the keys that it has masked.
type masker struct{ keys map[string]bool }

func (m masker) hide(value string) string {
	if looksLikeKey(value) {
		m.keys[value] = true
	}
	return config.URLMask
}

func looksLikeKey(s string) bool {
	return len(s) >= keyBytesMin && strings.ContainsAny(s, "0123456789")
}

func (m masker) maskText(text string) string {
	text = argumentsPattern.ReplaceAllString(text, "(...)")
	text = awsPattern.ReplaceAllStringFunc(text, func(line string) string {
		parts := awsPattern.FindStringSubmatch(line)
		return parts[1] + m.hide(parts[2])
	})
	return urlPattern.ReplaceAllStringFunc(text, m.maskURL)
}

func (m masker) maskURL(url string) string {
	parts := urlPattern.FindStringSubmatch(url)
	scheme, user, host, segments, query := parts[1], parts[2], parts[3], strings.Split(parts[4], "/"), parts[5]
	if user != "" {
		user = config.URLMask + "@"
	}
	for i, segment := range segments {
		if looksLikeKey(segment) {
			segments[i] = m.hide(segment)
		}
	}
	return scheme + user + host + strings.Join(segments, "/") + parameterPattern.ReplaceAllStringFunc(query, m.maskParameter)
}

func (m masker) maskParameter(parameter string) string {
	parts := parameterPattern.FindStringSubmatch(parameter)
	separator, name, value := parts[1], parts[2], parts[3]
	if strings.HasPrefix(name, "highlander_") {
		return parameter
	}
	return separator + name + m.hide(value)
}
