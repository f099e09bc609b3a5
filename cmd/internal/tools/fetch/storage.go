package fetch

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/cmd/internal/tools/compare"
)

// Storage is the query API of a storage.
type Storage struct {
	*client
	tenant string
	// seriesMax and lengthMax are the series and the milliseconds of one query, once the storage has refused more.
	seriesMax, lengthMax atomic.Int64
}

// NewStorage returns a client for one tenant, which may be empty.
func NewStorage(e Endpoint, tenant string) (*Storage, error) {
	c, err := newClient(e)
	return &Storage{client: c, tenant: tenant}, err
}

// Name returns the storage's URL without secrets.
func (s *Storage) Name() string { return s.name }

// Query says which samples to read from a storage.
type Query struct {
	Period compare.Period
	// Series are the label sets that are looked for. A query selects them by what they have in common, and so may bring
	// others.
	Series []labels.Labels
	// Name returns the labels under which to keep a series of the response, or false to skip it.
	Name func(labels.Labels) (labels.Labels, bool)
}

// lengthMin is the period, in milliseconds, below which a query is not divided.
const lengthMin = 5 * 60 * 1000

// Query returns samples of the storage. It divides a query that exceeds a limit.
func (s *Storage) Query(ctx context.Context, q Query) ([]compare.Series, error) {
	q.Series = slices.Clone(q.Series)
	slices.SortFunc(q.Series, func(a, b labels.Labels) int { // so that the halves have narrow selectors
		if order := strings.Compare(a.Get(model.InstanceLabel), b.Get(model.InstanceLabel)); order != 0 {
			return order
		}
		return labels.Compare(a, b)
	})
	found := &collection{index: map[uint64]int{}}
	if err := s.divide(ctx, q, found); err != nil {
		return nil, s.explain(err)
	}
	return found.list, nil
}

func (s *Storage) divide(ctx context.Context, q Query, found *collection) error {
	count, length := int64(len(q.Series)), q.Period.To-q.Period.From
	if count == 0 {
		return nil
	}
	isTooLong := s.lengthMax.Load() > 0 && length > s.lengthMax.Load()
	isTooWide := s.seriesMax.Load() > 0 && count > s.seriesMax.Load()
	if !isTooLong && !isTooWide {
		part, err := s.queryOnce(ctx, q)
		if !isLimit(err) || count == 1 && length < 2*lengthMin {
			found.add(part)
			return err
		}
		isAboutTime := strings.Contains(err.Error(), "time range")
		if isTooLong = count == 1 || isAboutTime && length >= 2*lengthMin; isTooLong {
			s.lengthMax.Store((length + 1) / 2)
		} else {
			s.seriesMax.Store((count + 1) / 2)
		}
	}
	first, second := q, q
	if isTooLong {
		first.Period.To = q.Period.From + length/2
		second.Period.From = first.Period.To
	} else {
		first.Series, second.Series = q.Series[:count/2], q.Series[count/2:]
	}
	if err := s.divide(ctx, first, found); err != nil {
		return err
	}
	return s.divide(ctx, second, found)
}

// limitText matches the errors of storages for a query that is too large.
var limitText = regexp.MustCompile(`(?i)limit|too many|too long|too large|exceed|-search\.max|timed out`)

func isLimit(err error) bool {
	var refused *statusError
	if !errors.As(err, &refused) || hasStatus(err, http.StatusUnauthorized, http.StatusForbidden, http.StatusTooManyRequests) {
		return false
	}
	return refused.status == http.StatusRequestEntityTooLarge || limitText.MatchString(refused.text)
}

func (s *Storage) queryOnce(ctx context.Context, q Query) ([]compare.Series, error) {
	// Storages differ in whether a range has its left edge, so it begins a little earlier.
	length := (q.Period.To-q.Period.From)/1000 + 2
	form := url.Values{
		"query": {fmt.Sprintf("%s[%ds]", selectorOf(q.Series), length)},
		"time":  {seconds(q.Period.To)},
		// These are for Thanos and VictoriaMetrics. Other storages ignore them.
		"partial_response": {"false"}, "deny_partial_response": {"1"}, "nocache": {"1"}, "latency_offset": {"1ms"},
	}
	header := http.Header{"Content-Type": {"application/x-www-form-urlencoded"}, "Accept-Encoding": {"gzip"}}
	for _, name := range []string{"X-Scope-Orgid", "Thanos-Tenant"} {
		if s.tenant != "" && !s.ownHeaders[name] {
			header.Set(name, s.tenant)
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

func (s *Storage) explain(err error) error {
	text := strings.ToLower(err.Error())
	switch {
	case strings.Contains(text, "no org id"):
		return fmt.Errorf("%s requires a tenant, and the servers name none: add --tenant NAME", s.name)
	case errors.Is(err, errNoAPI), strings.Contains(text, "unsupported path"), strings.Contains(text, "unsupported url"),
		hasStatus(err, http.StatusNotFound, http.StatusMethodNotAllowed):
		return fmt.Errorf("%s has no query API (%w): %s takes the URL that Grafana uses. It ends in /prometheus for Mimir and "+
			"Cortex, and in /select/0/prometheus for a VictoriaMetrics cluster; for Thanos it is that of the Querier",
			s.name, err, s.URLFlag)
	case isLimit(err):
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

// add takes the series of one response. Two of them with one name are both kept, as they were both stored. What an
// earlier response has brought is not taken again.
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
