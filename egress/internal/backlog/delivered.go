package backlog

import (
	"context"
	"iter"

	"github.com/highlander-io/highlander/fsm"
)

// Delivered lists batches between two indexes that a destination has got, as far as the log still has them and the
// cursor commands that say so. It leaves out what was dropped unsent, or came before the destination.
func (l Log) Delivered(ctx context.Context, destination string, after, limit uint64) iter.Seq2[*Batch, error] {
	return func(yield func(*Batch, error) bool) {
		after := max(after, l.Entries.First())
		for move := range l.cursorMoves(ctx, after) {
			_, isOvertaken := fsm.ParseOvertakenLane(move.Tenant)
			isOfAllGroups := len(move.Deferred) == 0 && (!move.Apart || isOvertaken)
			if move.Destination != destination || move.Delivered == 0 || !isOfAllGroups {
				continue
			}
			for b, err := range l.Read(ctx, Lane{}, max(move.From, after), min(move.To, limit)) {
				if !yield(b, err) || err != nil {
					return
				}
			}
			if move.From < limit && move.To >= limit {
				return
			}
		}
	}
}

// cursorMoves lists the cursor commands behind an index, until the log ends or cannot be read.
func (l Log) cursorMoves(ctx context.Context, after uint64) iter.Seq[*fsm.CursorMove] {
	return func(yield func(*fsm.CursorMove) bool) {
		entries := l.Entries.Reader(after + 1)
		defer entries.Close()
		for end := l.State.Applied(); ctx.Err() == nil; {
			_, entry, err := entries.Next(end)
			if err != nil {
				return
			}
			if kind, _ := fsm.PeekKind(entry); kind != fsm.KindCursor {
				continue
			}
			_, command, _ := fsm.Decode(entry)
			if move, isMove := command.(*fsm.CursorMove); isMove && !yield(move) {
				return
			}
		}
	}
}
