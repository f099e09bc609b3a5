package fetch

import (
	"context"
	"encoding/json"
	"io"
	"regexp"
	"strings"
	"time"
)

// Most storages do not have the endpoints that this file reads, and a proxy may hide them. A failure therefore only
// means that the setting is unknown.

// HasSidecars reports whether the storage is a Thanos Querier that is known to read Prometheus servers. Its responses
// then include the servers' own databases, which would hide every hole in the storage.
func (s *Storage) HasSidecars(ctx context.Context) bool {
	var stores struct{ Data struct{ Sidecar []struct{} } }
	return json.Unmarshal(s.readPage(ctx, "/api/v1/stores"), &stores) == nil && len(stores.Data.Sidecar) > 0
}

var dedupFlag = regexp.MustCompile(`(?m)^-dedup\.minScrapeInterval="(.*)"`)

// DedupInterval returns the deduplication interval of VictoriaMetrics in milliseconds, or 0 if none is known. It reads
// the page /flags, which a cluster serves at its root, above /select/TENANT/prometheus.
func (s *Storage) DedupInterval(ctx context.Context) int64 {
	path := "/flags"
	if _, below, isCluster := strings.Cut(s.base.Path, "/select/"); isCluster {
		path = strings.Repeat("/..", 2+strings.Count(below, "/")) + path
	}
	found := dedupFlag.FindSubmatch(s.readPage(ctx, path))
	if found == nil {
		return 0
	}
	interval, _ := time.ParseDuration(string(found[1]))
	return interval.Milliseconds()
}

// readPage returns up to 4 MiB of a page, or nil if the request fails. It does not retry, because most storages lack
// the page.
func (s *Storage) readPage(ctx context.Context, path string) []byte {
	response, err := s.doOnce(ctx, request{path: path})
	if err != nil {
		return nil
	}
	defer response.Body.Close()
	content, _ := io.ReadAll(io.LimitReader(response.Body, 4<<20))
	return content
}
