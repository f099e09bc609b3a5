package fsm

import (
	"fmt"
	"slices"
	"strings"
)

// Source is the state of one source.
type Source struct {
	Name        string
	AdminWeight *uint64 // weight that an operator has set; nil if the weight in the source's requests counts
	Newest      int64   // time of the newest accepted sample of the source; 0 before the first sample
	Received    uint64  // samples of the source that were accepted, deduplicated, duplicate or rejected
	Filled      uint64  // samples of the source that were accepted as fills; Received includes them
	Standby     StandbyCounters
}

func (s *Source) encodeOrDecode(c *codec) {
	c.names(&s.Name)
	codeOptional(c, &s.AdminWeight, codeCount)
	c.ints(&s.Newest)
	c.uints(&s.Received)
	s.Standby.encodeOrDecode(c)
	if c.level2() {
		c.uints(&s.Filled)
	}
	c.require(s.Standby.Balanced() && s.Standby.Buffered >= 0 && s.Standby.BufferedBytes >= 0, "source contradicts itself")
}

func (g *Group) sourceIndex(name string) (i int, known bool) {
	return slices.BinarySearchFunc(g.Sources, name, func(s Source, name string) int { return strings.Compare(s.Name, name) })
}

// FindSource returns the source of a group with the given name, or nil. The pointer is valid until the group gains or loses a source.
func (g *Group) FindSource(name string) *Source {
	if i, known := g.sourceIndex(name); known {
		return &g.Sources[i]
	}
	return nil
}

// HasOtherSources says whether the group has other sources than this one and its paths. Metadata without a source does not count.
func (g *Group) HasOtherSources(name string) bool {
	return slices.ContainsFunc(g.Sources, func(s Source) bool { return !isNamed(s.Name, name) && s.Name != "" })
}

// Operations of SourceOp. DestinationOp has OpForget as well.
const (
	OpPin     = "pin"
	OpUnpin   = "unpin"
	OpPromote = "promote"
	OpWeight  = "weight"
	OpForget  = "forget"
	// OpForgetGroup forgets the last source of a group, which may be current, and the group itself.
	OpForgetGroup = "forget_group"
)

// SourceOp is an operator's command about a source. Op is one of the operations above. The command does not change the current
// source: the leader proposes a switchover afterwards. Source names a server with all its paths; only OpForget may name one path.
type SourceOp struct {
	Op     string  `json:"op"`
	Group  GroupID `json:"group"`
	Source string  `json:"source,omitempty"`
	Weight uint64  `json:"weight,omitempty"`
	Time   int64   `json:"time"`
}

func (o *SourceOp) encodeOrDecode(c *codec) {
	c.operation(&o.Op, OpPin, OpUnpin, OpPromote, OpWeight, OpForget, OpForgetGroup)
	o.Group.encodeOrDecode(c)
	c.names(&o.Source)
	c.require(o.Source != "" || o.Op == OpUnpin, "no source")
	c.uints(&o.Weight)
	c.ints(&o.Time)
}

func (o *SourceOp) applyTo(s *state, _ uint64) error {
	g := s.groups.byID[o.Group]
	if g == nil {
		return fmt.Errorf("%s: %w", o.Op, s.groups.unknownGroup(o.Group))
	}
	named := g.SourcesNamed(o.Source)
	if len(named) == 0 && o.Op != OpUnpin {
		var names []string
		for _, other := range g.Sources {
			if other.Name != "" { // refills and metadata are counted under an empty name
				names = append(names, ServerOf(other.Name))
			}
		}
		return fmt.Errorf("%s: %w", o.Op, errUnknownName(fmt.Sprintf("source %q of group %q", o.Source, g.ID.Name), slices.Compact(names)))
	}
	refuse := func(reason error, text string) error {
		return fmt.Errorf("%s source %q of group %q: %w: %s", o.Op, o.Source, o.Group.Name, reason, text)
	}
	switch {
	case o.Op == OpUnpin:
		g.Pinned = ""
	case o.Op == OpPin:
		g.Pinned, g.Promoted = o.Source, ""
	case o.Op == OpWeight:
		s.groups.findOrAddSource(g, o.Source).AdminWeight = new(o.Weight)
	case o.Op == OpPromote && g.Pinned != "" && g.Pinned != o.Source:
		return refuse(ErrOverruled, fmt.Sprintf("%q is pinned, unpin it first", g.Pinned))
	case o.Op == OpPromote:
		g.Promoted = o.Source
	case o.Op == OpForgetGroup && g.HasOtherSources(o.Source):
		return refuse(ErrInUse, "the group has other sources")
	case o.Op == OpForget && isNamed(g.Current, o.Source):
		return refuse(ErrInUse, "it is the current source; promote another source, or forget the others first")
	case g.Pinned == o.Source:
		return refuse(ErrInUse, "it is pinned, unpin it first")
	case slices.ContainsFunc(named, func(name string) bool { return g.FindSource(name).Standby.Buffered != 0 }):
		return refuse(ErrInUse, "it still has requests in the standby buffer")
	case o.Op == OpForgetGroup:
		s.listProvisionalGaps(g, o.Time)
		s.groups.forgetGroup(g)
	default: // OpForget
		if g.Promoted == o.Source {
			g.Promoted = ""
		}
		for _, name := range named {
			s.groups.forgetSource(g, name)
		}
	}
	return nil
}
