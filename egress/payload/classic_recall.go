package payload

import (
	"context"
	"slices"

	"github.com/highlander-io/highlander/egress/backlog"
)

// recallEntries is how far apart in the log the two forms of a scrape may be for RecallClassicForms.
const recallEntries = 1024

// RecallClassicForms reads the batches just before a group's first custom buckets again, and records their classic
// series as accepted, except the refused ones. It does so once for each group whose first custom buckets r has, and
// reports whether it has found any such series. The lane must itself have planned all batches after the index ownAfter.
//
// A batch that is still waiting may be recorded too. That loses nothing, because a form is never a copy of itself.
func (f *Filter) RecallClassicForms(
	ctx context.Context, r *Request, log backlog.Log, lane backlog.Lane, ownAfter uint64,
	isRefused func(tenant string, s Series) bool,
) (hasFound bool) {
	for _, p := range r.Pieces {
		if !p.classic.isConverted {
			continue
		}
		end := min(p.layouts.unreadBefore.Swap(0), p.Account.Index)
		after := max(ownAfter, log.Entries.First(), max(p.Account.Index, recallEntries)-recallEntries)
		if end <= after {
			continue
		}
		d, receipt, empty := f.NewDecoder(), Receipt{}, &layouts{}
		for b, err := range log.Read(ctx, lane, after, end-1) {
			if err != nil { // the log has been truncated meanwhile
				break
			}
			if b.Kind != backlog.Accepted || b.Group != p.Account.Group {
				continue
			}
			c := d.Contents(b)
			for _, s := range c.Series {
				if isRefused(b.Group.Tenant, s) {
					continue
				}
				for _, i := range s.records {
					receipt.add(empty, c.body, int(i), false)
				}
			}
		}
		p.layouts.addEarlier(receipt[empty])
		hasFound = hasFound || len(receipt[empty]) > 0
	}
	return hasFound
}

// addEarlier records accepted samples that may be older than the recorded ones.
func (l *layouts) addEarlier(forms map[form]spans) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for f, list := range forms {
		if known := l.accepted[f]; known.newest() >= list.newest() {
			list = slices.Concat(list, known)
		}
		l.accepted[f] = list
	}
}
