package late

import (
	"context"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/logscan"
	"github.com/highlander-io/highlander/ingest/standby"
)

// storeLate writes parts of a buffered request as late batches for all destinations. It returns the number of samples,
// or zero if an earlier leader has already written them. All late samples of standbys go through this function. rq has
// the id of its item in the buffer.
func (w *Writer) storeLate(ctx context.Context, rq *decode.Request, late commit.Late) (samples uint64, err error) {
	if err := w.deps.Gate(rq.Source.Group); err != nil {
		return 0, err
	}
	late.Origin = commit.Origin{Source: rq.Source, Protocol: rq.Protocol}
	if w.deps.Log.HasLate(late) {
		return 0, nil
	}
	ctx, cancel := context.WithTimeout(ctx, commit.Timeout)
	defer cancel()
	if err := w.deps.Log.WriteLate(ctx, late); err != nil {
		return 0, err
	}
	for _, part := range late.Parts {
		samples += part.Counts.Samples()
	}
	return samples, nil
}

// AwaitWrites waits until the Writer has finished the search of the log that it is running, if any, and has written the
// samples that were missing. It takes the lock w.writing and releases it immediately. If a server became current before
// the call, its backfill then finds in the log all samples that storeUnlogged has taken from it.
func (w *Writer) AwaitWrites(ctx context.Context) error {
	select {
	case w.writing <- struct{}{}:
		<-w.writing
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// storeUnlogged writes the samples of requests that are missing from the log. It handles as many requests as fit into
// one search. what describes the samples in log messages. It stops if the source becomes current, because the backfill
// then writes the rest.
func (c *cycle) storeUnlogged(ctx context.Context, requests []*request, filter logscan.Filter, what string) error {
	c.writing <- struct{}{}
	defer func() { <-c.writing }()
	if len(requests) == 0 || c.isOfCurrent(c.source) {
		return nil
	}
	var items []*standby.Item
	byItem := make(map[*standby.Item]*request, len(requests))
	for _, q := range requests {
		items = append(items, q.item)
		byItem[q.item] = q
	}
	found, err := c.deps.Unlogged.Find(ctx, c.source, items, filter)
	if err != nil {
		return err
	}
	for _, item := range found.Items {
		if c.isOfCurrent(c.source) { // its backfill waits for this cycle, and takes the rest
			return nil
		}
		if err := c.storeMissing(ctx, found, item); err != nil {
			return err
		}
		item.Tally.SetLogged()
		byItem[item].isSuspect = false
		byItem[item].hasLate.Store(false)
		if c.ageOf(item) >= behindAfter {
			c.locked(func() { c.server.behindAt = c.deps.Now() })
		}
	}
	c.hasMore = found.IsCut
	if !found.IsEmpty() && c.deps.Lines.Allow() {
		c.logger().Info("samples of a standby are stored as late batches", "what", what, "requests", len(found.Items))
	}
	return nil
}

// storeMissing writes the samples of one request that the search found to be missing from the log. If that is the whole
// request, the batches get the id that it would have from the current source, so that a retry after a switchover is a
// duplicate. Otherwise the id depends on the content.
func (c *cycle) storeMissing(ctx context.Context, found *logscan.Samples, item *standby.Item) error {
	if found.IsEmpty() {
		return nil
	}
	return c.deps.Unlogged.Read(c.source, item, func(rq *decode.Request) error {
		lacking, _ := found.KeepOnly(rq, item)
		if lacking == 0 {
			return nil
		}
		parts, err := commit.Cut(rq, false)
		if err != nil {
			return err
		}
		id := c.deps.Log.ImportID(rq, parts)
		if lacking < rq.Scan.Counts.Samples() {
			for _, part := range parts {
				id = xxh3.Hash128(slices.Concat(id[:], part.Body)).Bytes()
			}
		}
		stored, err := c.storeLate(ctx, rq, commit.Late{Parts: parts, ID: id})
		item.Tally.AddStoredApart(stored)
		return err
	})
}
