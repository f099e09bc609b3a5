package fsm

import "fmt"

// SiteOp records whether a group is a site, which means that its current source is another highlander. The record lasts
// as long as the group. It needs Level10.
type SiteOp struct {
	Group  GroupID `json:"group"`
	IsSite bool    `json:"site"`
	Time   int64   `json:"time"`
}

func (o *SiteOp) encodeOrDecode(c *codec) {
	o.Group.encodeOrDecode(c)
	c.bool(&o.IsSite)
	c.ints(&o.Time)
}

func (o *SiteOp) applyTo(s *state, _ uint64) error {
	if s.featureLevel < Level10 {
		return needsLevel("the record of a site", Level10)
	}
	g := s.groups.byID[o.Group]
	if g == nil {
		return fmt.Errorf("record a site: %w", s.groups.unknownGroup(o.Group))
	}
	g.isSite = new(o.IsSite)
	return nil
}

// Sites returns true for each group that is recorded as a site, and false for each group that was one before.
func (f *FSM) Sites() map[GroupID]bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	sites := map[GroupID]bool{}
	for _, g := range f.state.groups.list {
		if g.isSite != nil {
			sites[g.ID] = *g.isSite
		}
	}
	return sites
}
