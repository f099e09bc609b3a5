package plan

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/cursor"
	"github.com/highlander-io/highlander/egress/flow"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

// task is a planned request. It begins when the earlier tasks with one of its series have ended.
type task struct {
	cursor.Task
	after  []*task
	number uint32
	level  int // the longest chain of tasks of the same stretch that it waits for

	mu      sync.Mutex       // until the task begins, the planner may add to it
	request *payload.Request // nil once the task has begun
	size    payload.Size
}

// add adds a piece, unless the task has begun or would exceed a limit.
func (t *task) add(p payload.Piece, protocol wire.Protocol, limit payload.Size) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	size := t.size.Plus(p.Size())
	if t.request == nil || t.request.Protocol != protocol || len(t.request.Pieces) > 0 && !size.Fits(limit) {
		return false
	}
	t.request.Pieces, t.size = append(t.request.Pieces, p), size
	return true
}

// begin marks the task as started, and returns its request. From now on the planner cannot add pieces to it.
func (t *task) begin() (r *payload.Request) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r, t.request = t.request, nil
	return r
}

// waiting returns the size of the task's request if the task has not started yet, so that pieces can still be added.
func (t *task) waiting() (size payload.Size, isWaiting bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.request == nil {
		return payload.Size{}, false
	}
	return t.size, true
}

// awaitTasks waits until tasks have ended, and returns the first error of one.
func awaitTasks(ctx context.Context, tasks []*task) error {
	for _, t := range tasks {
		if err := t.Await(ctx); err != nil {
			return err
		}
	}
	return nil
}

// sharing describes which earlier tasks of its group a piece may share series with, and so must wait for.
type sharing uint8

const (
	sharesNothing sharing = iota // the piece has only metadata
	sharesItsSeries
	sharesWithAll
)

// order knows which open tasks have which series, so that each series is delivered in the order of the log.
type order struct {
	numbers uint32
	open    map[uint32]*task
	series  lastTasks
	groups  map[fsm.GroupID]*groupOrder
	health  *flow.Health
}

// groupOrder has the open tasks of a group.
type groupOrder struct {
	protocol wire.Protocol
	all      []*task
	unread   []*task // the tasks whose series are not known

	joining        *task // the last task, if it may still get more pieces of the group
	oldest, newest int64 // the times of the group's samples in it
}

// seriesSalt returns a number that is mixed into the hashes of a group's series, so that the same labels in two groups
// count as different series.
func seriesSalt(id fsm.GroupID) uint64 {
	return xxh3.HashString(id.Tenant) + 31*xxh3.HashString(id.Name)
}

// plan collects the tasks of one stretch.
type plan struct {
	*order
	limit   payload.Size
	bytes   int    // the weight of all placed pieces
	first   uint32 // number of its first task
	tasks   []*task
	tasksOf map[*payload.Account][]*cursor.Task
	filling map[planSlot]*task
	// keepsGroupsApart is set while any group may be the cause of a failure. A shared task would wait for all of them.
	keepsGroupsApart bool
}

// planSlot says which pieces may be joined.
type planSlot struct {
	tenant, group           string
	protocol                wire.Protocol
	level                   int
	isMetadata, isRegrouped bool
	hasFailed               bool // other groups must not wait for the retries of one that the destination may refuse
}

// begin forgets the tasks that have ended, and begins the plan for the next stretch.
func (o *order) begin(limit payload.Size) *plan {
	hasEnded := func(t *task) bool { return !t.IsOpen() && t.Err == nil }
	maps.DeleteFunc(o.open, func(_ uint32, t *task) bool { return hasEnded(t) })
	isOver := func(t *task) bool { return o.open[t.number] == nil }
	for id, g := range o.groups {
		g.all, g.unread = slices.DeleteFunc(g.all, isOver), slices.DeleteFunc(g.unread, isOver)
		if len(g.all) == 0 {
			delete(o.groups, id)
		}
	}
	if len(o.open) == 0 {
		o.series.reset()
	}
	return &plan{
		order: o, limit: limit, first: o.numbers,
		tasksOf: map[*payload.Account][]*cursor.Task{}, filling: map[planSlot]*task{},
	}
}

// hasOpenTask reports whether samples of a group are planned, and have no outcome yet.
func (o *order) hasOpenTask(id fsm.GroupID) bool {
	g := o.groups[id]
	return g != nil && slices.ContainsFunc(g.all, (*task).IsOpen)
}

// earlierTask returns the last open task of earlier stretches that has samples of a group, or nil.
func (p *plan) earlierTask(id fsm.GroupID) *task {
	if g := p.groups[id]; g != nil && len(g.all) > 0 {
		return g.all[len(g.all)-1]
	}
	return nil
}

// owns reports whether t belongs to this stretch, whose tasks are numbered consecutively from p.first.
func (p *plan) owns(t *task) bool { return t.number-p.first < uint32(len(p.tasks)) }

// place adds a piece to a task, and returns that task. The task waits for the group's earlier tasks that may have the
// same series; shares says how these are found. Pieces can share a task if they are at the same level, which is the
// length of the chain of tasks that they wait for in this stretch. So that later pieces can wait for it, the task is
// recorded under each of the piece's series, and in g.unread unless shares is sharesItsSeries.
func (p *plan) place(protocol wire.Protocol, shares sharing, piece payload.Piece) *task {
	id := piece.Account.Group
	slot := planSlot{tenant: id.Tenant, protocol: protocol, isMetadata: shares == sharesNothing, isRegrouped: piece.IsRegrouped}
	slot.hasFailed = p.health.HasFailed(id)
	if p.keepsGroupsApart {
		slot.group = id.Name
	}
	if slot.isMetadata {
		return p.addToSlot(slot, piece)
	}
	g := p.groups[id]
	if g == nil {
		g = &groupOrder{protocol: protocol}
		p.groups[id] = g
	}
	if g.protocol != protocol { // the hashes of the two protocols differ
		g.protocol, g.unread = protocol, slices.Clone(g.all)
	}
	salt, hashes := seriesSalt(id), piece.Hashes
	p.series.makeRoom(len(hashes), p.open)
	before := p.tasksBefore(g, shares, hashes, salt)
	for _, t := range before {
		if p.owns(t) {
			slot.level = max(slot.level, t.level+1)
		}
	}
	t := p.addToSlot(slot, piece)
	t.after, g.all, g.joining = appendNew(t.after, before...), appendNew(g.all, t), nil
	if shares != sharesItsSeries {
		g.unread = appendNew(g.unread, t)
	}
	for _, hash := range hashes {
		p.series.set(hash^salt, t.number)
	}
	return t
}

// tasksBefore returns the open tasks of a group that a piece must wait for, so that each series stays in order. With
// sharesWithAll these are all of them. Otherwise they are the tasks whose series are not known (unread), and the last
// task of each series in hashes. salt makes the hashes specific to the group.
func (p *plan) tasksBefore(g *groupOrder, shares sharing, hashes []uint64, salt uint64) []*task {
	if shares == sharesWithAll {
		return g.all
	}
	before, last := slices.Clone(g.unread), p.numbers
	for _, hash := range hashes {
		if number, known := p.series.find(hash ^ salt); known && number != last {
			if last = number; p.open[number] != nil {
				before = appendNew(before, p.open[number])
			}
		}
	}
	return before
}

// join adds a piece to its group's last task, so that the batches that arrive while a request is in flight or failing
// are sent together in the next request. That task (g.joining) must have been made by join, must not have started, must
// have room, and must then cover at most span of sample time. Otherwise the piece goes into a task that waits for all
// of the group's open tasks.
func (p *plan) join(protocol wire.Protocol, span time.Duration, piece payload.Piece) {
	id, c := piece.Account.Group, &piece.Counts
	if g := p.groups[id]; g != nil && g.joining != nil {
		if c.Samples() > 0 {
			g.oldest, g.newest = min(g.oldest, c.MinTime), max(g.newest, c.MaxTime)
		}
		piece.JoinedSpan = time.Duration(g.newest-g.oldest) * time.Millisecond
		if !backlog.IsLater(g.newest, g.oldest, span) && p.addTo(g.joining, protocol, piece) {
			return
		}
	}
	piece.JoinedSpan = 0
	t, g := p.place(protocol, sharesWithAll, piece), p.groups[id]
	g.joining, g.oldest, g.newest = t, c.MinTime, c.MaxTime
}

// addToSlot adds a piece to the task that is being filled for a slot, which identifies the pieces that may share a
// request. If there is no such task, or it has no room, it starts a new one. It returns the task that has the piece.
func (p *plan) addToSlot(slot planSlot, piece payload.Piece) *task {
	t := p.filling[slot]
	if t != nil && p.addTo(t, slot.protocol, piece) {
		return t
	}
	t = &task{request: &payload.Request{Tenant: slot.tenant, Protocol: slot.protocol}, number: p.numbers, level: slot.level}
	t.Done = make(chan struct{})
	p.filling[slot], p.open[t.number], p.tasks = t, t, append(p.tasks, t)
	p.numbers++
	p.addTo(t, slot.protocol, piece)
	return t
}

// addTo adds a piece to a task if it fits, and reports whether it did. It then records that the piece's account depends
// on the task, so that the cursor waits for it, and adds the piece's weight to the plan.
func (p *plan) addTo(t *task, protocol wire.Protocol, piece payload.Piece) bool {
	isAdded := t.add(piece, protocol, p.limit)
	if isAdded {
		p.tasksOf[piece.Account], p.bytes = append(p.tasksOf[piece.Account], &t.Task), p.bytes+piece.Size().Stored+batchWeightMin
	}
	return isAdded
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
