package datadir

import (
	"encoding/json"
	"path/filepath"
)

// rulesFile has the relabelling rules with which the node last ran. Releases up to 1.12.0 ignore it.
const rulesFile = "rules.json"

// Rules are the write_relabel_configs of a destination.
type Rules struct {
	Account string          `json:"account"` // see config.Config.AccountHash
	Current json.RawMessage `json:"current"`
	// Before has the rules that it had when each other destination was added, if they have changed since.
	Before map[string]json.RawMessage `json:"before,omitempty"`
}

// ReadRules returns what WriteRules has saved, by destination, or nil if it was never called.
func ReadRules(dir string) (map[string]Rules, error) {
	return readJSON[map[string]Rules](filepath.Join(dir, rulesFile))
}

// WriteRules replaces the rules of all destinations.
func WriteRules(dir string, rules map[string]Rules) error {
	return writeJSON(filepath.Join(dir, rulesFile), rules)
}
