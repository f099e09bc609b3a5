package fetch

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/verify/compare"
)

// Storage is the query API of a storage.
type Storage struct {
	*client
	tenant Tenant
	// Only holds matchers that are added to every query. It must not change while a query is running.
	Only []*labels.Matcher
	// IsReplicated is set if the storage returns each of its internal copies of a series. Equal samples
	// then count once.
	IsReplicated bool
	// seriesMax and lengthMax limit the number of series and the milliseconds per query, once the storage
	// has refused a larger one.
	seriesMax, lengthMax bound
}

// Tenant says whose samples a query reads. The zero value is the storage's default.
type Tenant struct {
	Name   string
	Header string // the header that carries the tenant in writes; may be empty
}

// account matches a tenant of a VictoriaMetrics cluster.
var account = regexp.MustCompile(`^(\d+)(?::(\d+))?$`)

// headers returns the tenant headers for all known kinds of storage.
func (t Tenant) headers() http.Header {
	if t.Name == "" {
		return nil
	}
	header := http.Header{"X-Scope-Orgid": {t.Name}, "Thanos-Tenant": {t.Name}}
	if t.Header != "" {
		header.Set(t.Header, t.Name)
	}
	if parts := account.FindStringSubmatch(t.Name); parts != nil {
		header.Set("AccountID", parts[1])
		header.Set("ProjectID", cmp.Or(parts[2], "0"))
	}
	return header
}

// NewStorage returns a client for one tenant.
func NewStorage(_ context.Context, e Endpoint, tenant Tenant) (*Storage, error) {
	c, err := newClient(e)
	return &Storage{client: c, tenant: tenant}, err
}

// Name returns the storage's URL without secrets.
func (s *Storage) Name() string { return s.name }

// Query returns what the storage has for q. It divides a query that exceeds a limit, and joins the results. Series that
// do not match s.Only are omitted. If the storage returns each of its internal copies (IsReplicated), equal samples are
// returned once.
func (s *Storage) Query(ctx context.Context, q Query) ([]compare.Series, error) {
	q.Series = slices.Clone(q.Series)
	slices.SortFunc(q.Series, func(a, b labels.Labels) int { // so that the halves have narrow selectors
		if order := strings.Compare(a.Get(model.InstanceLabel), b.Get(model.InstanceLabel)); order != 0 {
			return order
		}
		return labels.Compare(a, b)
	})
	name := q.Name
	q.Name = func(set labels.Labels) (labels.Labels, bool) {
		if q.Form != Metrics && !Matches(set, s.Only) {
			return set, false
		}
		if name == nil {
			return set, true
		}
		return name(set)
	}
	found := &collection{index: map[uint64]int{}}
	if err := s.divide(ctx, q, found); err != nil {
		return nil, s.fail(err, s.explain(err))
	}
	if s.IsReplicated {
		for i := range found.list {
			found.list[i].Samples = slices.Compact(found.list[i].Samples)
		}
	}
	return found.list, nil
}

// queryOnce sends q as one instant query, without dividing it. It asks for uncached, complete and not deduplicated
// data, because a comparison needs exactly what is stored.
func (s *Storage) queryOnce(ctx context.Context, q Query) ([]compare.Series, error) {
	form := url.Values{
		"query": {q.expression(s.Only)},
		"time":  {seconds(q.Period.To - 1)},
		// These are for Thanos and VictoriaMetrics. Other storages ignore them.
		"partial_response": {"false"}, "deny_partial_response": {"1"}, "nocache": {"1"}, "latency_offset": {"1ms"},
		// Thanos' deduplication skips scrapes wherever it switches between replicas.
		"dedup": {"false"},
	}
	header := http.Header{"Content-Type": {"application/x-www-form-urlencoded"}, "Accept-Encoding": {"gzip"}}
	for name, values := range s.tenant.headers() {
		if !s.ownHeaders[name] {
			header[name] = values
		}
	}
	response, err := s.do(ctx, request{path: "/api/v1/query", header: header, body: form.Encode()})
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := decompress(response)
	if err != nil {
		return nil, err
	}
	list, err := decodeMatrix(body, q)
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return list, err
}

// explain adds the storage's URL and the remedy to an error. It recognizes a missing tenant, a URL without a query API
// and a query limit, and leaves other errors to client.explain.
func (s *Storage) explain(err error) error {
	text := strings.ToLower(err.Error())
	switch {
	case strings.Contains(s.base.Hostname(), ".prometheus.monitor.azure."), strings.Contains(text, "metric name only support equality"):
		return fmt.Errorf("verify and refill do not support Azure Monitor, which requires one exact metric name in each "+
			"query (%s: %w)", s.name, err)
	case strings.Contains(text, "no org id"):
		return fmt.Errorf("%s requires a tenant, and the servers name none: add --tenant NAME", s.name)
	case errors.Is(err, errNoAPI), strings.Contains(text, "unsupported path"), strings.Contains(text, "unsupported url"),
		hasStatus(err, http.StatusNotFound, http.StatusMethodNotAllowed):
		return fmt.Errorf("%s has no query API (%w): %s takes the URL that Grafana uses. It ends in /prometheus for Mimir and "+
			"Cortex, and in /select/0/prometheus for a VictoriaMetrics cluster; for Thanos it is the Querier's URL",
			s.name, err, s.URLFlag)
	case IsLimit(err):
		return fmt.Errorf("%s refuses even a query for a few minutes of one series (%w): raise that limit, or choose "+
			"another period or fewer series with --since and --match", s.name, err)
	}
	return s.client.explain(err)
}

// collection joins the responses to the parts of a query.
type collection struct {
	list  []compare.Series
	index map[uint64]int
}

// add merges the series of one response into the collection. The parts of a divided query may overlap, so samples that
// an earlier response has already returned are skipped. If one response has two series with the same labels, the
// samples of both are kept, because the storage really has both.
func (c *collection) add(part []compare.Series) {
	earlier := map[int]int64{} // by series, the newest time before this response
	for _, series := range part {
		i, isKnown := c.index[series.Labels.Hash()]
		if !isKnown {
			c.index[series.Labels.Hash()] = len(c.list)
			earlier[len(c.list)] = math.MinInt64
			c.list = append(c.list, series)
			continue
		}
		kept := &c.list[i]
		if _, isNoted := earlier[i]; !isNoted {
			earlier[i] = kept.Samples[len(kept.Samples)-1].T
		}
		isOld := func(s compare.Sample) bool { return s.T <= earlier[i] }
		kept.Samples = append(kept.Samples, slices.DeleteFunc(series.Samples, isOld)...)
		compare.SortByTime(kept.Samples)
	}
}

// Most storages do not have the endpoints that this file reads, and a proxy may hide them. A failed request therefore
// only means that the setting is unknown.

// HasSidecars reports whether the storage is a Thanos Querier that is known to read Prometheus servers. Its responses
// then include the servers' own databases, which would hide every hole in the storage.
func (s *Storage) HasSidecars(ctx context.Context) (bool, error) {
	var stores struct{ Data struct{ Sidecar []struct{} } }
	page, err := s.readPage(ctx, "/api/v1/stores")
	return json.Unmarshal(page, &stores) == nil && len(stores.Data.Sidecar) > 0, err
}

var dedupFlag = regexp.MustCompile(`(?m)^-dedup\.minScrapeInterval="(.*)"`)

// DedupInterval returns the deduplication interval of VictoriaMetrics in milliseconds, or 0 if none is known. It reads
// the page /flags, which a cluster serves at its root, above /select/TENANT/prometheus.
func (s *Storage) DedupInterval(ctx context.Context) (int64, error) {
	path := "/flags"
	if _, below, isCluster := strings.Cut(s.base.Path, "/select/"); isCluster {
		path = strings.Repeat("/..", 2+strings.Count(below, "/")) + path
	}
	page, err := s.readPage(ctx, path)
	found := dedupFlag.FindSubmatch(page)
	if found == nil {
		return 0, err
	}
	interval, _ := time.ParseDuration(string(found[1]))
	return interval.Milliseconds(), nil
}

// readPage returns up to 4 MiB of a page, or nil if the request fails, because most storages lack the page. A page that
// breaks off does exist, so it is requested once more, and is then an error.
func (s *Storage) readPage(ctx context.Context, path string) ([]byte, error) {
	var broken error
	for range 2 {
		response, err := s.doOnce(ctx, request{path: path})
		if err != nil {
			break
		}
		content, err := io.ReadAll(io.LimitReader(response.Body, 4<<20))
		_ = response.Body.Close()
		if err == nil {
			return content, nil
		}
		broken = s.fail(err, s.client.explain(err))
	}
	return nil, broken
}
