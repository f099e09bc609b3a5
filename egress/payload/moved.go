package payload

import (
	"maps"
	"slices"
	"sync"

	"github.com/highlander-io/highlander/egress/moved"
	"github.com/highlander-io/highlander/internal/wire"
)

// Moved has the moves from a destination, for all its decoders. The zero value has none.
type Moved struct {
	mu     sync.Mutex
	moves  *moved.Moves
	takers map[string]uint64 // for each taker, the last batch in which a decoder has found its series
}

// Set replaces the moves.
func (m *Moved) Set(moves *moved.Moves) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.moves = moves
	maps.DeleteFunc(m.takers, func(taker string, index uint64) bool {
		return !slices.Contains(moves.Takers(index), taker)
	})
}

// After returns the moves if a batch after an index may have moved series, and otherwise nil. m may be nil.
func (m *Moved) After(index uint64) *moved.Moves {
	if m == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if index+1 >= m.moves.End() {
		return nil
	}
	return m.moves
}

// Takers returns the sorted names of the destinations whose series were found in a batch after an index.
func (m *Moved) Takers(after uint64) []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m.takers)), func(taker string) bool { return m.takers[taker] <= after })
}

func (m *Moved) record(taker string, index uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.takers == nil {
		m.takers = map[string]uint64{}
	}
	m.takers[taker] = max(m.takers[taker], index)
}

// formerRules are the relabellers of one decoder for the rules of some moves.
type formerRules struct {
	of          *moved.Moves
	relabellers map[*moved.Rules]*relabeller
}

func (f *formerRules) apply(rules *moved.Rules, in []wire.Label) ([]wire.Label, bool) {
	r, isKnown := f.relabellers[rules]
	if !isKnown {
		r = newRelabeller(rules.Configs)
		f.relabellers[rules] = r
	}
	return r.applyToCopy(in)
}

// relabelWithMoves returns a function for wire.Request.Relabel, for the batch at an index. See package moved.
func (d *Decoder) relabelWithMoves(moves *moved.Moves, index uint64) func([]wire.Label) ([]wire.Label, bool) {
	if d.former.of != moves {
		d.former = formerRules{moves, map[*moved.Rules]*relabeller{}}
	}
	span := moves.At(index)
	return func(in []wire.Label) ([]wire.Label, bool) {
		keeps := func(rules *moved.Rules) bool {
			_, isKept := d.former.apply(rules, in)
			return isKept
		}
		wasKept := keeps(span.Then)
		if !wasKept && !d.filter.IsReplay {
			return nil, false
		}
		if out, isKept := d.rules.applyToCopy(in); isKept || !wasKept {
			return out, isKept
		}
		taker := span.Taker(keeps)
		if taker == "" {
			return nil, false
		}
		d.filter.Moved.record(taker, index)
		return d.former.apply(span.Then, in)
	}
}
