package backlog

import (
	"context"
	"iter"

	"github.com/highlander-io/highlander/fsm"
)

// Delivered iterates over the batches in the index range (after, limit] that were delivered to a destination, as shown
// by the cursor commands that are still in the log. It uses only commands that report delivered samples and cover all
// groups: commands of the common lane or of an overtaken part that left no batches to another lane (Deferred). So it
// may miss delivered batches, but omits ranges that were skipped or that precede the destination.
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

// cursorMoves iterates over the cursor commands after an index, until the log ends or cannot be read.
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
