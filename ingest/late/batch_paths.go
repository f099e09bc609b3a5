package late

import (
	"context"
	"slices"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/logscan"
	"github.com/highlander-io/highlander/ingest/standby"
)

// overlap finds the samples of a gap that another path of the same server has already stored. Request ids do not show
// them, because each path splits the samples into different requests.
type overlap struct {
	*cycle
	gap   *fsm.GapRecord
	found *logscan.Samples // the last search, which covers only some requests of a long gap
}

// ofFirst returns the value of late.Body.IsStored for requests[0]. If it has to search the log, the search includes the
// following requests.
func (o *overlap) ofFirst(ctx context.Context, requests []*request) (isStored func(uint64, int64) bool, err error) {
	first := requests[0]
	isOfOtherPath := o.gap.Source != "" && o.gap.Source != o.source.Name
	if !isOfOtherPath || !first.awaits(o.gap) || first.item.Tally.IsLogged() { // Find does not read a logged request
		return nil, nil
	}
	if o.found == nil || !slices.Contains(o.found.Items, first.item) {
		items := make([]*standby.Item, len(requests))
		for i, q := range requests {
			items[i] = q.item
		}
		if o.found, err = o.deps.Unlogged.Find(ctx, o.source, items, logscan.All); err != nil {
			return nil, err
		}
	}
	return o.found.IsLogged, nil
}
