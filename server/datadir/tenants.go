package datadir

import "path/filepath"

// tenantsFile says where each destination writes to. Releases up to 1.11.0 ignore it.
const tenantsFile = "tenants.json"

// Tenant is where a destination writes to, according to this node's configuration.
type Tenant struct {
	Hash string `json:"hash"` // see config.Config.TenantHash
	// ChangedAt is when this node saw Hash change, in Unix milliseconds. It is 0 if it never has.
	ChangedAt int64 `json:"changed_at,omitempty"`
}

// ReadTenants returns what WriteTenants has saved, by destination, or nil if it was never called.
func ReadTenants(dir string) (map[string]Tenant, error) {
	return readJSON[map[string]Tenant](filepath.Join(dir, tenantsFile))
}

// WriteTenants replaces the tenants of all destinations.
func WriteTenants(dir string, tenants map[string]Tenant) error {
	return writeJSON(filepath.Join(dir, tenantsFile), tenants)
}
