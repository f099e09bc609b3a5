package traffic

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/fsm"
)

// defaultLines is the length of each list if a request names none.
const defaultLines = 10

// Top returns the largest groups, jobs and metric names, at most limit of each. filter may have a value for tenant,
// group, job and metric; an empty value selects the series that have none.
func (m *Meter) Top(filter url.Values, limit int) api.Top {
	r := m.read()
	matches := func(key, value string) bool { return !filter.Has(key) || filter.Get(key) == value }
	var selected amount
	groups, jobs, metrics := sums{}, sums{}, sums{}
	for l, a := range r.lines {
		isOfGroup := matches("tenant", l.group.Tenant) && matches("group", l.group.Name)
		isOfSeries := matches("job", l.job) && matches("metric", l.metric)
		if !isOfGroup || !isOfSeries || l.metric == "" && filter.Has("job") {
			continue
		}
		selected = selected.plus(*a)
		groups.add(l.group, *a)
		if l.metric != "" {
			jobs.add(fsm.GroupID{Name: l.job}, *a)
			metrics.add(fsm.GroupID{Name: l.metric}, *a)
		}
	}
	return api.Top{
		Seconds: r.span.Seconds(), Estimated: r.isEstimated, Total: r.describe(r.total), Selected: r.describe(selected),
		Groups: r.listLargest(groups, limit), Jobs: r.listLargest(jobs, limit), Metrics: r.listLargest(metrics, limit),
	}
}

// sums has amounts by name. Only groups have a tenant.
type sums map[fsm.GroupID]amount

func (s sums) add(name fsm.GroupID, a amount) { s[name] = s[name].plus(a) }

func (r *reading) describe(a amount) api.Traffic {
	return api.Traffic{
		SamplesPerSecond: a.samples * r.perSecond, BytesPerSecond: a.bytes * r.perSecond,
		BytesShare: min(1, a.bytes/max(1, r.total.bytes)),
	}
}

func (r *reading) listLargest(s sums, limit int) []api.TopLine {
	list := make([]api.TopLine, 0, len(s))
	for name, a := range s {
		list = append(list, api.TopLine{Tenant: name.Tenant, Name: name.Name, Traffic: r.describe(a)})
	}
	slices.SortFunc(list, func(a, b api.TopLine) int {
		return cmp.Or(cmp.Compare(b.BytesPerSecond, a.BytesPerSecond), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Tenant, b.Tenant))
	})
	return list[:min(len(list), limit)]
}

// ServeTop responds with Top. The query has the filter and the limit.
func (m *Meter) ServeTop(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	limit, err := strconv.Atoi(cmp.Or(query.Get("limit"), strconv.Itoa(defaultLines)))
	if err != nil || limit < 1 || limit > api.TopLinesMax {
		message := fmt.Sprintf("limit: expected a number from 1 to %d, got %q", api.TopLinesMax, query.Get("limit"))
		api.Respond(w, http.StatusBadRequest, map[string]string{"error": message})
		return
	}
	api.Respond(w, http.StatusOK, m.Top(query, limit))
}
