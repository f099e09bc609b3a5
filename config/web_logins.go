package config

import (
	"cmp"
	"encoding/pem"
	"maps"
	"os"
	"slices"

	promconfig "github.com/prometheus/common/config"
)

// LoginHashes returns a hash for each key that decides who can log in, so that nodes can compare them. Passwords are
// left out, because their hashes differ by their salt. The CAs count by their certificates, and their key is missing if
// their file cannot be read. dir is the directory of the web configuration file. Releases compare the hashes, so they
// must not change.
func (f *WebFile) LoginHashes(dir string) map[string]string {
	clientAuth := cmp.Or(f.TLS.ClientAuth, "NoClientCert")
	if clientAuth == "RequireClientCert" {
		clientAuth = "RequireAnyClientCert"
	}
	hashes := map[string]string{
		"basic_auth_users":    hashOfSet(slices.Collect(maps.Keys(f.Users))),
		"client_auth_type":    hashOf(clientAuth),
		"client_allowed_sans": hashOf("any"),
	}
	if f.TLS.AllowedNames != nil {
		hashes["client_allowed_sans"] = hashOfSet(f.TLS.AllowedNames)
	}
	if certificates, err := f.readClientCAs(dir); err == nil {
		hashes["client_ca_file"] = hashOfSet(certificates)
	}
	return hashes
}

// readClientCAs returns the DER form of each CA for client certificates.
func (f *WebFile) readClientCAs(dir string) (certificates []string, err error) {
	content := []byte(f.TLS.ClientCA)
	if f.TLS.ClientCAFile != "" {
		if content, err = os.ReadFile(promconfig.JoinDir(dir, f.TLS.ClientCAFile)); err != nil {
			return nil, err
		}
	}
	for block, rest := pem.Decode(content); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			certificates = append(certificates, string(block.Bytes))
		}
	}
	return certificates, nil
}

// hashOfSet ignores the order and the repetitions in a list.
func hashOfSet(list []string) string {
	return hashOf(quotedLine(slices.Compact(slices.Sorted(slices.Values(list)))...))
}
