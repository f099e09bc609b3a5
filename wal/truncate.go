package wal

import "fmt"

// DeleteRange removes the entries from low to high, both included. There are three cases, which follow from the range and the
// log's bounds:
//
//	        first ············ last
//	low ──────────── high                prefix:     compaction; the log begins at high+1
//	                low ──────────── high   suffix:     a term conflict; the log ends at low−1
//	low ──────────────────────────── high   everything: after a snapshot was installed; the log is empty
//
// A range outside of the log does nothing, and neither does any range on an empty log. A range strictly inside the log is an error: the log
// has no holes. The deletion is durable when DeleteRange returns. The disk space becomes free a little later.
func (w *WAL) DeleteRange(low, high uint64) error {
	if err := w.beginWrite(); err != nil {
		return err
	}
	defer w.endWrite()
	first, last := w.view.Load().first, w.view.Load().last
	var err error
	switch {
	case last == 0 || low > high || high < first || low > last:
		return nil
	case low <= first && high >= last:
		err = w.deleteAll()
	case low <= first:
		err = w.deletePrefix(high + 1)
	case high >= last:
		err = w.beginSegment(low, 0)
	default:
		return fmt.Errorf("wal: delete %d to %d would leave a hole in %d to %d", low, high, first, last)
	}
	if err != nil {
		return w.failure.recordError(err)
	}
	return nil
}

// deletePrefix removes the entries below the index first.
func (w *WAL) deletePrefix(first uint64) error {
	v := w.view.Load()
	if err := w.files.first.changeBounds(first, v.findExtent(first).id); err != nil {
		return err
	}
	w.publishView(v.withFirstIndex(first))
	return nil
}

// deleteAll removes every entry. The next entry may have any index.
func (w *WAL) deleteAll() error {
	if err := w.files.first.changeBounds(0, w.files.nextID); err != nil {
		return err
	}
	w.cache.clear()
	w.publishView(&view{})
	return nil
}
