package egress

import (
	"context"
	"maps"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
)

// task is a planned request. It begins when the earlier tasks with one of its series have ended.
type task struct {
	request *request // nil once the task has begun
	after   []*task
	size    size
	number  uint32
	level   int // the longest chain of tasks of the same stretch that it waits for
	done    chan struct{}

	// These are set when done is closed.
	err         error
	isDelivered bool // the destination has confirmed all its samples
}

func (t *task) isOpen() bool {
	select {
	case <-t.done:
		return false
	default:
		return true
	}
}

// awaitTasks waits until tasks have ended, and returns the first error of one.
func awaitTasks(ctx context.Context, tasks []*task) error {
	for _, t := range tasks {
		select {
		case <-t.done:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if t.err != nil {
			return t.err
		}
	}
	return nil
}

// sharing says which earlier tasks of its group a piece may share series with.
type sharing uint8

const (
	sharesNothing sharing = iota // it has only metadata
	sharesItsSeries
	sharesWithEarlierStretches
	sharesWithAll
	sharesWithinRequest // like sharesWithAll, and the pieces that are placed together share series too
)

// order knows which open tasks have which series, so that each series is delivered in the order of the log.
type order struct {
	numbers uint32
	open    map[uint32]*task
	series  map[uint64]uint32 // the number of the last task with a series
	kept    int               // entries that were left in series when it was last cleaned
	groups  map[fsm.GroupID]*groupOrder
}

// groupOrder has the open tasks of a group.
type groupOrder struct {
	protocol wire.Protocol
	all      []*task
	unread   []*task // those whose series are not known
}

func newOrder() *order {
	return &order{open: map[uint32]*task{}, series: map[uint64]uint32{}, groups: map[fsm.GroupID]*groupOrder{}}
}

// seriesSalt returns a number that makes the hashes of a group's series differ from those of other groups.
func seriesSalt(id fsm.GroupID) uint64 {
	return xxh3.HashString(id.Tenant) + 31*xxh3.HashString(id.Name)
}

// plan collects the tasks of one stretch.
type plan struct {
	*order
	limit   size
	first   uint32 // number of its first task
	tasks   []*task
	tasksOf map[*account][]*task
	filling map[planSlot]*task
	// repeatsSeries has the groups with a piece that waits for another one of this stretch.
	repeatsSeries map[fsm.GroupID]bool
}

// planSlot says which pieces may be joined.
type planSlot struct {
	tenant                  string
	protocol                wire.Protocol
	level                   int
	isMetadata, isRegrouped bool
}

// begin forgets the tasks that have ended, and begins the plan for the next stretch.
func (o *order) begin(limit size) *plan {
	hasEnded := func(t *task) bool { return !t.isOpen() && t.err == nil }
	maps.DeleteFunc(o.open, func(_ uint32, t *task) bool { return hasEnded(t) })
	isOver := func(t *task) bool { return o.open[t.number] == nil }
	for id, g := range o.groups {
		if g.all, g.unread = slices.DeleteFunc(g.all, isOver), slices.DeleteFunc(g.unread, isOver); len(g.all) == 0 {
			delete(o.groups, id)
		}
	}
	const small = 1 << 16
	switch {
	case len(o.open) == 0 && len(o.series) > small:
		o.series, o.kept = map[uint64]uint32{}, 0
	case len(o.open) == 0:
		clear(o.series)
	case len(o.series) > 2*o.kept+small:
		maps.DeleteFunc(o.series, func(_ uint64, number uint32) bool { return o.open[number] == nil })
		o.kept = len(o.series)
	}
	return &plan{
		order: o, limit: limit, first: o.numbers,
		tasksOf: map[*account][]*task{}, filling: map[planSlot]*task{}, repeatsSeries: map[fsm.GroupID]bool{},
	}
}

// hasOpenTasks says whether tasks of earlier stretches have samples of a group.
func (p *plan) hasOpenTasks(id fsm.GroupID) bool {
	g := p.groups[id]
	return g != nil && len(g.all) > 0 && !p.owns(g.all[0])
}

func (p *plan) owns(t *task) bool { return t.number-p.first < uint32(len(p.tasks)) }

// place puts pieces of one group into the first task that comes after all tasks with which they share series.
func (p *plan) place(protocol wire.Protocol, shares sharing, hashes []uint64, pieces ...piece) *task {
	id := pieces[0].account.group
	slot := planSlot{tenant: id.Tenant, protocol: protocol, isMetadata: shares == sharesNothing, isRegrouped: pieces[0].isRegrouped}
	if slot.isMetadata {
		return p.addToSlot(slot, pieces)
	}
	g := p.groups[id]
	if g == nil {
		g = &groupOrder{protocol: protocol}
		p.groups[id] = g
	}
	if g.protocol != protocol { // the hashes of the two protocols differ
		g.protocol, g.unread = protocol, slices.Clone(g.all)
	}
	salt := seriesSalt(id)
	before := p.tasksBefore(g, shares, hashes, salt)
	for _, t := range before {
		if p.owns(t) {
			slot.level, p.repeatsSeries[id] = max(slot.level, t.level+1), true
		}
	}
	t := p.addToSlot(slot, pieces)
	t.after, g.all = appendNew(t.after, before...), appendNew(g.all, t)
	if shares != sharesItsSeries {
		g.unread = appendNew(g.unread, t)
	}
	for _, hash := range hashes {
		p.series[hash^salt] = t.number
	}
	return t
}

func (p *plan) tasksBefore(g *groupOrder, shares sharing, hashes []uint64, salt uint64) []*task {
	switch shares {
	case sharesWithAll, sharesWithinRequest:
		return g.all
	case sharesWithEarlierStretches:
		return slices.DeleteFunc(slices.Clone(g.all), p.owns)
	}
	before, last := slices.Clone(g.unread), p.numbers
	for _, hash := range hashes {
		if number, known := p.series[hash^salt]; known && number != last {
			if last = number; p.open[number] != nil {
				before = appendNew(before, p.open[number])
			}
		}
	}
	return before
}

func (p *plan) addToSlot(slot planSlot, pieces []piece) *task {
	t, more := p.filling[slot], sizeOf(pieces)
	if t == nil || !fits(addSizes(t.size, more), p.limit) {
		t = &task{request: newRequest(slot.tenant, slot.protocol), number: p.numbers, level: slot.level, done: make(chan struct{})}
		p.filling[slot], p.open[t.number], p.tasks = t, t, append(p.tasks, t)
		p.numbers++
	}
	t.request.pieces, t.size = append(t.request.pieces, pieces...), addSizes(t.size, more)
	for _, one := range pieces {
		p.tasksOf[one.account] = appendNew(p.tasksOf[one.account], t)
	}
	return t
}

// appendNew appends the tasks that the list does not have. They are usually among its last ones.
func appendNew(list []*task, more ...*task) []*task {
	for _, t := range more {
		if n := len(list); n == 0 || list[n-1] != t && !slices.Contains(list, t) {
			list = append(list, t)
		}
	}
	return list
}
