package payload

import (
	"slices"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/moved"
	"github.com/highlander-io/highlander/internal/wire"
)

// spanOf returns nil unless a batch needs the rules that the destination had when it was accepted.
func (f *Filter) spanOf(b *backlog.Batch) *moved.Span {
	if f.Spans == nil {
		return nil
	}
	return f.Spans().At(b.Index)
}

// formerRules are the relabellers of one decoder for the rules of one span.
type formerRules struct {
	span        *moved.Span
	relabellers map[*moved.Rules]*relabeller
	takers      []string
}

func (f *formerRules) apply(rules *moved.Rules, in []wire.Label) ([]wire.Label, bool) {
	r, isKnown := f.relabellers[rules]
	if !isKnown {
		r = newRelabeller(rules.Configs)
		f.relabellers[rules] = r
	}
	return r.applyToCopy(in)
}

// startBatch prepares for a batch of a span, which may be nil.
func (f *formerRules) startBatch(span *moved.Span) {
	if f.span != span {
		f.span, f.relabellers = span, map[*moved.Rules]*relabeller{}
	}
	f.takers = nil
}

// Takers returns the destinations to which series of the last batch have moved.
func (d *Decoder) Takers() []string { return d.former.takers }

// relabelInSpan is a function for wire.Request.Relabel. See package moved.
func (d *Decoder) relabelInSpan(in []wire.Label) ([]wire.Label, bool) {
	f := &d.former
	keeps := func(rules *moved.Rules) bool {
		_, isKept := f.apply(rules, in)
		return isKept
	}
	wasKept := keeps(f.span.Then)
	if !wasKept && !d.filter.IsReplay {
		return nil, false
	}
	if out, isKept := d.rules.applyToCopy(in); isKept || !wasKept {
		return out, isKept
	}
	taker := f.span.Taker(keeps)
	if taker == "" {
		return nil, false
	}
	if !slices.Contains(f.takers, taker) {
		f.takers = append(f.takers, taker)
	}
	return f.apply(f.span.Then, in)
}
