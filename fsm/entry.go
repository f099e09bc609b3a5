package fsm

import (
	"cmp"
	"fmt"
	"slices"
)

// RulesBytesMax is the largest size of Entry.Rules.
const RulesBytesMax = 120 << 10

// Entry is the part of a destination's configuration that decides where its samples belong. It has no secret. The zero
// value means that nothing is recorded.
type Entry struct {
	// Each of these hashes covers more settings than the one before: see config.Identity.
	Tenant  string `json:"tenant,omitempty"`
	Account string `json:"account,omitempty"`
	Login   string `json:"login,omitempty"`
	// Rules are the write_relabel_configs, as package egress/moved encodes them. They are empty if they are unknown.
	Rules  string `json:"rules,omitempty"`
	IsFlag bool   `json:"flag,omitempty"` // the destination comes from --remote-write.url
}

// IsZero reports whether nothing is recorded.
func (e Entry) IsZero() bool { return e == Entry{} }

func (e *Entry) encodeOrDecode(c *codec) {
	c.names(&e.Tenant, &e.Account, &e.Login)
	c.text("rules", &e.Rules, RulesBytesMax)
	c.bool(&e.IsFlag)
}

// Configure records how the leader's configuration differs from the state. All its parts take effect at one index, so
// that each sample of a series that moves between two destinations belongs to exactly one of them. It may be applied
// twice, and needs Level10.
type Configure struct {
	Destinations []Configured `json:"destinations,omitempty"` // those that are new or have changed
	Unconfigured []string     `json:"unconfigured,omitempty"` // those that the configuration no longer has
	// GiveUp names a destination that is to send no more of the series that have moved from it so far.
	GiveUp string `json:"give_up,omitempty"`
	// Past are changes at earlier indexes, from the files of release 1.13.0 or from a log that is rebuilt.
	Past []Change `json:"past,omitempty"`
	Time int64    `json:"time"`
}

// Configured is one destination of a Configure command.
type Configured struct {
	Name       string `json:"name"`
	FormerName string `json:"former_name,omitempty"` // the destination that continues under Name
	URL        string `json:"url"`                   // without credentials
	Entry
	// TenantChanged is a change of the tenant that the state cannot know, in Unix milliseconds; 0 if there is none.
	TenantChanged int64 `json:"tenant_changed,omitempty"`
}

func (o *Configure) encodeOrDecode(c *codec) {
	codeList(c, &o.Destinations, func(d *Configured, c *codec) {
		c.names(&d.Name, &d.FormerName)
		c.require(d.Name != "" && d.Name != d.FormerName, "no destination")
		c.text("URL", &d.URL, URLBytesMax)
		d.Entry.encodeOrDecode(c)
		c.ints(&d.TenantChanged)
	})
	encodeOrDecodeNames(&o.Unconfigured, c)
	c.names(&o.GiveUp)
	codeList(c, &o.Past, (*Change).encodeOrDecode)
	c.ints(&o.Time)
}

func (o *Configure) applyTo(s *state, index uint64) error {
	if err := o.check(s, index); err != nil {
		return err
	}
	s.changes.add(o.Past...)
	for i := range o.Destinations {
		s.configure(&o.Destinations[i], index, o.Time)
	}
	for _, name := range o.Unconfigured {
		if d := s.destinations[name]; d != nil {
			d.Unconfigured = cmp.Or(d.Unconfigured, o.Time)
		}
	}
	if o.GiveUp != "" {
		s.changes.edit(o.GiveUp, func(c *Change) { c.IsGivenUp = true })
	}
	s.forgetBelowFloor()
	return nil
}

func (o *Configure) check(s *state, index uint64) error {
	total := len(s.destinations)
	for i := range o.Destinations {
		if d := &o.Destinations[i]; s.destinations[d.Name] == nil && s.destinations[d.FormerName] == nil {
			total++
		}
	}
	switch {
	case s.featureLevel < Level10:
		return needsLevel("recording the destinations", Level10)
	case total > DestinationsMax:
		return fmt.Errorf("record the destinations: %w: %d destinations", ErrLimit, DestinationsMax)
	case slices.ContainsFunc(o.Past, func(c Change) bool { return c.Index > index }):
		return fmt.Errorf("record the destinations: %w: a past change is after this entry", ErrInvalid)
	}
	return nil
}

// configure adds, renames or changes one destination.
func (s *state) configure(to *Configured, index uint64, now int64) {
	if former := s.destinations[to.FormerName]; former != nil {
		s.rename(former, to.Name, index)
	}
	d := s.destinations[to.Name]
	if change, isChange := to.ChangeOf(d, index); isChange {
		s.changes.add(change)
	}
	if d == nil {
		d = s.addDestination(to.Name, index, now)
	}
	if d.Entry != to.Entry || d.URL != to.URL {
		d.changedAt = d.Cursor
	}
	if d.Entry.Tenant != to.Tenant && d.Entry.Tenant != "" {
		d.TenantChanged = now
	}
	d.TenantChanged = max(d.TenantChanged, to.TenantChanged)
	d.Entry = to.Entry
	d.Unconfigured = 0
	s.setURL(d, to.URL)
}

// ChangeOf returns the change that c makes to d, which is nil if c adds it. isChange is false if that has no bearing on
// moved series, or if d's former entry is unknown.
func (c *Configured) ChangeOf(d *Destination, index uint64) (_ Change, isChange bool) {
	if d == nil {
		return Change{Index: index, Destination: c.Name, After: c.Entry}, true
	}
	differs := d.Entry.Rules != c.Rules || d.Entry.Account != c.Account
	return Change{Index: index, Destination: d.Name, Before: d.Entry, After: c.Entry}, differs && d.Entry.Rules != ""
}

// OwnAfter returns the index up to which batches may have gone to another account, or through other rules.
func (d *Destination) OwnAfter() uint64 { return max(d.AddedIndex, d.changedAt) }
