package repair

import "github.com/highlander-io/highlander/fsm"

// configure applies a command about the destinations' entries that follows a lost entry.
func (s *survey) configure(o *fsm.Configure) {
	s.level = max(s.level, fsm.Level10)
	for i := range o.Destinations {
		to := &o.Destinations[i]
		if d := s.destinations[to.FormerName]; d != nil {
			delete(s.destinations, d.Name)
			d.Name = to.Name
			s.destinations[d.Name] = d
		}
		d := s.destination(to.Name)
		d.URL = to.URL
		d.Entry = to.Entry
	}
}

// writeEntry restores the account, login and rules of a destination. It follows the cursor moves, because the delivered
// batches may have gone to another account.
func (b *builder) writeEntry(d *fsm.Destination) {
	if !d.Entry.IsZero() {
		to := fsm.Configured{Name: d.Name, URL: d.URL, Entry: d.Entry, TenantChanged: d.TenantChanged}
		b.require(&fsm.Configure{Destinations: []fsm.Configured{to}, Time: b.now})
	}
}

// writeChanges restores the changes of destinations up to an index of the old log. Those that had the same index keep
// a common one.
func (b *builder) writeChanges(upTo uint64) {
	var from, to uint64
	for ; len(b.changes) > 0 && b.changes[0].Index <= upTo; b.changes = b.changes[1:] {
		c := b.changes[0]
		if c.Index != from {
			from, to = c.Index, b.last+1
		}
		c.Index = to
		b.require(&fsm.Configure{Past: []fsm.Change{c}, Time: b.now})
	}
}
