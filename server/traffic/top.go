package traffic

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

// defaultLines is the length of each list if a request names none.
const defaultLines = 10

// filter may have a value for tenant, group, job and metric. An empty value selects the series that have none.
type filter url.Values

// matches reports whether the filter allows this value for a key. A key that the filter does not have allows any.
func (f filter) matches(key, value string) bool { return len(f[key]) == 0 || f[key][0] == value }

func (f filter) hasGroup(id fsm.GroupID) bool {
	return f.matches("tenant", id.Tenant) && f.matches("group", id.Name)
}

// has reports whether the filter selects a line. The job of a line without a metric name is unknown rather than empty,
// so no filter by job selects it.
func (f filter) has(l line) bool {
	if l.metric == "" && len(f["job"]) > 0 {
		return false
	}
	return f.hasGroup(l.group) && f.matches("job", l.job) && f.matches("metric", l.metric)
}

// Top returns the largest groups, jobs and metric names, at most limit of each. The query has a filter, and may say by
// what to sort.
func (m *Meter) Top(query url.Values, limit int) api.Top {
	r, _ := m.await(context.Background(), false)
	return m.describe(r, query, limit)
}

// patience is how long a page, or a command that shows the progress, waits for a reading.
const patience = time.Second

// TopForPage returns the largest groups, jobs and metric names for the status page, at most limit of each. It waits
// only briefly for a new reading. While a large log is still being read, it returns the previous result, or only the
// progress if there is none.
func (m *Meter) TopForPage(ctx context.Context, limit int) api.Top {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	r, progress := m.await(ctx, false)
	if r == nil {
		return api.Top{Progress: &progress}
	}
	return m.describe(r, nil, limit)
}

// topOrProgress returns the largest groups, jobs and metric names that the query selects, from a fresh reading. If that
// reading takes longer than patience, it returns only the progress, and `highlander top` asks again.
func (m *Meter) topOrProgress(ctx context.Context, query url.Values, limit int) api.Top {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	r, progress := m.await(ctx, true)
	if progress < 1 {
		return api.Top{Progress: &progress}
	}
	return m.describe(r, query, limit)
}

// describe adds up the lines that the query selects by group, job and metric name, and returns the largest limit of
// each. For a query about one metric, it also finds the label with the most values.
func (m *Meter) describe(r *reading, query url.Values, limit int) api.Top {
	var selected amount
	groups, jobs, metrics := sums{}, sums{}, sums{}
	for l, n := range r.lines {
		a := &r.amounts[n]
		if !filter(query).has(l) {
			continue
		}
		selected = selected.plus(*a)
		groups.add(l.group, *a)
		if l.metric != "" {
			jobs.add(fsm.GroupID{Name: l.job}, *a)
			metrics.add(fsm.GroupID{Name: l.metric}, *a)
		}
	}
	// Metadata has no labels. If labels identify a pair, its metadata is logged for the default group, which should not
	// be listed just for that.
	maps.DeleteFunc(groups, func(_ fsm.GroupID, a amount) bool { return a.samples == 0 })
	by := query.Get("sort")
	top := api.Top{
		Seconds: r.span.Seconds(), Estimated: r.isEstimated, Total: r.describe(r.total), Selected: r.describe(selected),
		Groups: r.listLargest(groups, by, limit), Jobs: r.listLargest(jobs, by, limit), Metrics: r.listLargest(metrics, by, limit),
		SeriesAtLeast: r.isEstimated, SeriesSampled: r.isSampled, AgeSeconds: max(m.Now().Sub(r.at), 0).Seconds(),
	}
	if query.Has("metric") && selected.samples > 0 {
		top.Label = m.largestLabel(r, filter(query))
	}
	return top
}

// sums has amounts by name. Only groups have a tenant.
type sums map[fsm.GroupID]amount

func (s sums) add(name fsm.GroupID, a amount) { s[name] = s[name].plus(a) }

// describe converts an amount to rates, and to a share of the reading's bytes. It omits the number of new series if the
// previous period could not be read completely.
func (r *reading) describe(a amount) api.Traffic {
	t := api.Traffic{
		SamplesPerSecond: a.samples * r.perSecond, BytesPerSecond: a.bytes * r.perSecond,
		BytesShare: min(1, a.bytes/max(1, r.total.bytes)), Series: a.series,
	}
	if r.knowsNew {
		t.NewSeries = &a.newSeries
	}
	return t
}

// listLargest returns the largest limit entries of s. They are sorted by new series or by series if by says so, and
// otherwise, or if those are equal, by bytes.
func (r *reading) listLargest(s sums, by string, limit int) []api.TopLine {
	list := make([]api.TopLine, 0, len(s))
	for name, a := range s {
		list = append(list, api.TopLine{Tenant: name.Tenant, Name: name.Name, Traffic: r.describe(a)})
	}
	slices.SortFunc(list, func(a, b api.TopLine) int {
		if by == api.SortByNewSeries && r.knowsNew && *a.NewSeries != *b.NewSeries {
			return *b.NewSeries - *a.NewSeries
		}
		if (by == api.SortBySeries || by == api.SortByNewSeries) && a.Series != b.Series {
			return b.Series - a.Series
		}
		return cmp.Or(cmp.Compare(b.BytesPerSecond, a.BytesPerSecond), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Tenant, b.Tenant))
	})
	return list[:min(len(list), limit)]
}

// ServeTop responds with the largest groups, jobs and metric names of the last minute. The query has the filter, the
// sort order and the limit. With api.TopProgressKey, the response may have only the progress of a slow reading.
func (m *Meter) ServeTop(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	limit, err := strconv.Atoi(cmp.Or(query.Get("limit"), strconv.Itoa(defaultLines)))
	if err != nil || limit < 1 || limit > api.TopLinesMax {
		message := fmt.Sprintf("limit: expected a number from 1 to %d, got %q", api.TopLinesMax, query.Get("limit"))
		api.Respond(w, http.StatusBadRequest, map[string]string{"error": message})
		return
	}
	if err := api.CheckTopSort(cmp.Or(query.Get("sort"), api.SortByBytes)); err != nil {
		api.Respond(w, http.StatusBadRequest, map[string]string{"error": "sort: " + err.Error()})
		return
	}
	if query.Has(api.TopProgressKey) {
		api.Respond(w, http.StatusOK, m.topOrProgress(r.Context(), query, limit))
		return
	}
	api.Respond(w, http.StatusOK, m.Top(query, limit))
}

const (
	// A search for the label with the most values stops after labelDecodedMax decoded bytes, or at valuesBytesMax of
	// memory, where each value takes hashBytes. Its count is then a lower bound.
	labelDecodedMax = 64 << 20
	valuesBytesMax  = 12 << 20
	hashBytes       = 36
	// labelSearchesMax is the most searches, each for a different filter, that are made for one reading.
	labelSearchesMax = 16
)

// largestLabel returns the label with the most values among the series of one metric, or nil. It reads the log again
// for the series that f selects, and caches the result in the reading. After labelSearchesMax different filters, it
// returns nil for new ones.
func (m *Meter) largestLabel(r *reading, f filter) *api.TopLabel {
	r.mu.Lock()
	defer r.mu.Unlock()
	key := url.Values(f).Encode()
	if known, isKnown := r.labels[key]; isKnown || len(r.labels) >= labelSearchesMax {
		return known
	}
	var d decoder
	now := m.Now()
	count := labelCount{seen: map[uint64]bool{}, values: map[string]int{}}
	part := m.newPass(period, sampledEntriesMax, labelDecodedMax).visit(func(b *fsm.Batch) int {
		if !f.hasGroup(b.Group) || now.Sub(time.UnixMilli(b.Time)) >= period {
			return 0
		}
		size, err := d.scan(b)
		for i := 0; err == nil && i < len(d.request.Series); i++ {
			if isActive(&d.request.Series[i]) && f.has(d.readLine(b, i)) {
				count.add(d.labels)
			}
		}
		return size
	})
	r.labels[key] = count.largest(part < 1)
	return r.labels[key]
}

// labelCount counts the values of each label.
type labelCount struct {
	seen   map[uint64]bool
	values map[string]int
	bytes  int
}

// isFull reports whether the remembered label values have reached their memory limit, so that no more are counted.
func (c *labelCount) isFull() bool { return c.bytes >= valuesBytesMax }

// add counts those label values of a series that it has not seen yet, except for the metric name. It remembers only
// hashes, and stops counting at valuesBytesMax.
func (c *labelCount) add(labels []wire.Label) {
	for _, l := range labels {
		hash := xxh3.HashStringSeed(l.Value, xxh3.HashString(l.Name))
		if l.Name == "__name__" || c.seen[hash] || c.isFull() {
			continue
		}
		c.seen[hash] = true
		c.bytes += hashBytes
		if c.values[l.Name] == 0 {
			c.bytes += lineBytes + len(l.Name)
		}
		c.values[strings.Clone(l.Name)]++ // an assignment replaces the key, and the name is a part of the decoder's buffer
	}
}

// largest returns the label with the most values, or nil. Its count is marked as a lower bound if only a part of the
// entries was read (isPart), or if the memory limit was reached.
func (c *labelCount) largest(isPart bool) (found *api.TopLabel) {
	for name, values := range c.values {
		if found == nil || values > found.Values || values == found.Values && name < found.Name {
			found = &api.TopLabel{Name: name, Values: values, AtLeast: isPart || c.isFull()}
		}
	}
	return found
}
