package config

import (
	"cmp"
	"slices"
)

// StorageVerify says how verify and refill query the storage of one destination. Read it with Config.VerifyOf.
type StorageVerify struct {
	QueryURL        string   `yaml:"query_url,omitempty"`
	QueryHTTPConfig string   `yaml:"query_http_config,omitempty"` // path of a file
	Tenant          string   `yaml:"tenant,omitempty"`
	Ignore          []string `yaml:"ignore,flow,omitempty"` // series selectors
}

// VerifyOf returns the section verify as it applies to one destination. Its QueryURL is empty if the destination has none.
//
// The top-level query_url, query_http_config, tenant and ignore belong to the destination that verify.destination names, or
// else to the only one.
func (c *Config) VerifyOf(destination string) Verify {
	var own, top StorageVerify
	if i := slices.IndexFunc(c.RemoteWrite, func(r RemoteWrite) bool { return r.Name == destination }); i >= 0 {
		own = c.RemoteWrite[i].storageVerify()
	}
	if destination != "" && destination == c.topLevelDestination() {
		top = c.Verify.storage()
	}
	v := c.Verify
	v.Destination = destination
	v.QueryURL = cmp.Or(own.QueryURL, top.QueryURL)
	v.QueryHTTPConfig = cmp.Or(own.QueryHTTPConfig, top.QueryHTTPConfig)
	v.Tenant = cmp.Or(own.Tenant, top.Tenant)
	v.Ignore = top.Ignore
	if len(own.Ignore) > 0 {
		v.Ignore = own.Ignore
	}
	return v
}

// topLevelDestination returns the destination to which the storage keys of the top-level section verify apply: the one
// that verify.destination names, or else the only one. Otherwise it returns "".
func (c *Config) topLevelDestination() string {
	if c.Verify.Destination == "" && len(c.RemoteWrite) == 1 {
		return c.RemoteWrite[0].Name
	}
	return c.Verify.Destination
}

// storage returns those keys of the top-level section verify that say how to query one storage. An entry of
// remote_write can have the same keys in a section of its own.
func (v *Verify) storage() StorageVerify {
	return StorageVerify{QueryURL: v.QueryURL, QueryHTTPConfig: v.QueryHTTPConfig, Tenant: v.Tenant, Ignore: v.Ignore}
}

// storageVerify returns the destination's own section verify, which says how to query its storage, or the zero value.
func (r *RemoteWrite) storageVerify() StorageVerify {
	if r.Verify == nil {
		return StorageVerify{}
	}
	return *r.Verify
}

// storageKey is a key of StorageVerify. Its values are sorted, and empty if it is not set.
type storageKey struct {
	name   string
	values []string
}

// keys returns all keys of the section in a fixed order, with normalized values, so that two sections can be compared
// key by key.
func (s StorageVerify) keys() []storageKey {
	return []storageKey{
		{"query_url", unlessEmpty(s.QueryURL)},
		{"query_http_config", unlessEmpty(absolutePath(s.QueryHTTPConfig))},
		{"tenant", unlessEmpty(s.Tenant)},
		{"ignore", slices.Sorted(slices.Values(s.Ignore))},
	}
}

func unlessEmpty(value string) []string {
	if value == "" {
		return nil
	}
	return []string{value}
}

// isSet reports whether any key of this verify section has a value.
func (s StorageVerify) isSet() bool {
	return slices.ContainsFunc(s.keys(), func(k storageKey) bool { return len(k.values) > 0 })
}

// validateStorageVerify checks the query URL and the ignored selectors of a verify section, at the top level or in an
// entry of remote_write. prefix is the path of the section, for errors.
func (c *checker) validateStorageVerify(prefix string, s StorageVerify) {
	if s.QueryURL != "" {
		c.validateShownURL(prefix+"query_url", s.QueryURL, "http://lts:8428", prefix+"query_http_config")
	}
	for _, selector := range s.Ignore {
		if _, err := ParseSelector(selector); err != nil {
			c.fail(prefix+"ignore", "%s", err)
		}
	}
}

// validateDestinationSections checks the section verify in each entry of remote_write. The top-level section verify has
// the same keys, and they apply to one of the destinations. For that destination, a key that is set in both places must
// have the same value.
func (c *checker) validateDestinationSections() {
	top := c.Verify.storage().keys()
	for i := range c.RemoteWrite {
		r, prefix := &c.RemoteWrite[i], destinationKey(i, "verify.")
		own := r.storageVerify()
		if !own.isSet() {
			continue
		}
		c.validateStorageVerify(prefix, own)
		if c.VerifyOf(r.Name).QueryURL == "" {
			c.fail(prefix+"query_url", "expected the storage's query API, without which the other keys of this section have no effect")
		}
		for k, key := range own.keys() {
			isInBoth := r.Name == c.topLevelDestination() && len(key.values) > 0 && len(top[k].values) > 0
			if isInBoth && !slices.Equal(key.values, top[k].values) {
				c.fail(prefix+key.name, "contradicts %s, which also applies to %q; expected the key in one place, or the same value in both",
					c.describeKey("verify."+key.name), r.Name)
			}
		}
	}
}

// validateTopLevelOwner rejects verify.query_url and the other top-level keys about one storage if it is unclear which
// destination they belong to: there are several, and verify.destination names none. It does so only if some entry of
// remote_write has a section verify of its own.
func (c *checker) validateTopLevelOwner() {
	i := slices.IndexFunc(c.RemoteWrite, func(r RemoteWrite) bool { return r.storageVerify().isSet() })
	if i < 0 || c.topLevelDestination() != "" {
		return
	}
	for _, key := range c.Verify.storage().keys() {
		if len(key.values) > 0 {
			c.fail("verify."+key.name, "applies to one destination only; expected verify.destination too, or this key in a section such as %s",
				c.describeKey(destinationKey(i, "verify")))
		}
	}
}

// describeKey returns a key with the line, flag or variable that has set it.
func (c *checker) describeKey(key string) string {
	if at := c.origins.find(key).text; at != "" {
		return key + " (" + at + ")"
	}
	return key
}
