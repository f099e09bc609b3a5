// Package urlkey finds and masks generated keys in URLs, which some storages take instead of a password. It judges a
// word by its looks, whatever the name of its parameter.
package urlkey

import (
	"crypto/sha256"
	"encoding/hex"
	"net/url"
	"regexp"
	"strings"
)

// Mask stands for a secret in a URL.
const Mask = "xxxxx"

const keyBytesMin = 24

var (
	urlParts  = regexp.MustCompile(`(?s)^([^/?]*//)?([^/?]*@)?([^/?]*)([^?]*)(.*)$`) // scheme, user, host, path, query
	userWord  = regexp.MustCompile(`[^:@]+`)
	pathWord  = regexp.MustCompile(`[^/&=]+`)
	queryWord = regexp.MustCompile(`[^?&=]+`) // a key in base64 may contain slashes
	hexKey    = regexp.MustCompile(`^[0-9a-fA-F]{32,}$`)
)

// Hide masks the keys in a URL. A mask ends in a hash of its key, so that different URLs stay different.
func Hide(address string) string {
	return replaceKeys(address, func(key string) string {
		hash := sha256.Sum256([]byte(key))
		return Mask + hex.EncodeToString(hash[:4])
	})
}

// Find returns the keys in a URL, each as it is written and unescaped.
func Find(address string) (keys []string) {
	replaceKeys(address, func(key string) string {
		keys = append(keys, key, unescape(key))
		return key
	})
	return keys
}

func replaceKeys(address string, replace func(key string) string) string {
	ifKey := func(word string) string {
		if isKey(unescape(word)) {
			return replace(word)
		}
		return word
	}
	parts := urlParts.FindStringSubmatch(address)
	return parts[1] + userWord.ReplaceAllStringFunc(parts[2], ifKey) + parts[3] +
		pathWord.ReplaceAllStringFunc(parts[4], ifKey) + queryWord.ReplaceAllStringFunc(parts[5], ifKey)
}

// isKey reports whether a word looks generated. The names of tenants and databases are usually in lower case, and the
// IDs of workspaces have dashes. Both must stay readable.
func isKey(word string) bool {
	isMixed := word != strings.ToLower(word) && strings.ContainsAny(word, "0123456789")
	return len(word) >= keyBytesMin && isMixed || hexKey.MatchString(word)
}

func unescape(word string) string {
	if plain, err := url.PathUnescape(word); err == nil {
		return plain
	}
	return word
}
