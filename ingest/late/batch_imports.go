package late

import (
	"context"

	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/logscan"
)

// storeImports writes the suspected imports that have no series in the log. It handles as many as fit into one search.
// The series that the log does have are remembered, so that later requests with them are not suspected again.
func (c *cycle) storeImports(ctx context.Context) error {
	suspects, search, err := c.searchSuspects(ctx)
	if err != nil || len(suspects) == 0 {
		return err
	}
	c.locked(func() { c.server.imports.AddKnown(search.Found()) })
	var imports []*request
	for _, q := range suspects {
		isImport := false
		err := c.readBuffered(q, func(_ *decode.Request, body Body) error {
			isImport = search.IsImport(body)
			return nil
		})
		if err != nil {
			return err
		}
		q.isSuspect = isImport
		if isImport {
			imports = append(imports, q)
		}
	}
	return c.storeUnlogged(ctx, imports, logscan.All, "old samples of new series")
}

// searchSuspects returns the next suspected imports, and the result of searching the log for their series. It clears
// the suspicion of requests that have turned out to be a backlog of scrapes, and passes over those that still may.
func (c *cycle) searchSuspects(ctx context.Context) (suspects []*request, search *Search, err error) {
	search = new(Search)
	hasRoom := true
	for _, q := range c.requests {
		if q.isSuspect && c.isBacklogOfScrapes(q) {
			q.isSuspect = false
		}
		if !q.isSuspect || !hasRoom || c.mayBeBacklogOfScrapes(q) {
			continue
		}
		err := c.readBuffered(q, func(_ *decode.Request, body Body) error {
			hasRoom = search.Add(body)
			return nil
		})
		if err != nil {
			return nil, nil, err
		}
		suspects = append(suspects, q)
	}
	if len(suspects) == 0 {
		return nil, nil, nil
	}
	return suspects, search, c.readLog(ctx, func(*logscan.Entry) bool { return true }, search.AddLogged)
}
