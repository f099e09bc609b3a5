package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/internal/sitelink"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// endpointTest reads from one URL of the section verify.
type endpointTest struct {
	subject string
	read    func(context.Context) error
}

// checkVerify tests the Prometheus servers and query URLs that verify and refill need. A failure is only a warning,
// because delivery does not depend on them.
func (d *doctor) checkVerify() {
	var tests []endpointTest
	for _, server := range d.configuredServers() {
		tests = append(tests, endpointTest{"Prometheus at " + config.ShowURL(server.URL), func(ctx context.Context) error {
			_, err := fetch.OpenServer(ctx, server)
			return err
		}})
	}
	for i := range d.config.RemoteWrite {
		if r := &d.config.RemoteWrite[i]; d.config.VerifyOf(r.Name).QueryURL != "" {
			query := func(ctx context.Context) error { return d.queryStorage(ctx, r) }
			tests = append(tests, endpointTest{"the query API of " + r.Name, query})
		}
	}
	ctx, cancel := context.WithTimeout(d.ctx, 2*doctorTimeout)
	defer cancel()
	errs := make([]error, len(tests))
	var all sync.WaitGroup
	for i, test := range tests {
		all.Go(func() { errs[i] = test.read(ctx) })
	}
	all.Wait()
	for i, err := range errs {
		if errors.Is(err, context.DeadlineExceeded) {
			err = fmt.Errorf("it is unavailable: no usable response within %s", 2*doctorTimeout)
		}
		if err != nil {
			d.addFinding(api.Warning, fmt.Sprintf("verify and refill cannot read %s: %s", tests[i].subject, err), "")
		} else {
			d.addFinding(Fine, "verify and refill can reach "+tests[i].subject, "")
		}
	}
}

func (d *doctor) configuredServers() (servers []fetch.Endpoint) {
	for _, server := range d.config.Verify.Prometheus {
		servers = append(servers, fetch.Endpoint{
			URL: server.URL, ConfigFile: cmp.Or(server.HTTPConfig, d.config.Verify.PrometheusHTTPConfig),
			URLFlag: "verify.prometheus", ConfigFlag: "verify.prometheus_http_config",
		})
	}
	return servers
}

// queryStorage asks a destination's storage for the test series. An empty result is fine, because a storage may need
// a while to show new samples.
func (d *doctor) queryStorage(ctx context.Context, r *config.RemoteWrite) error {
	v := d.config.VerifyOf(r.Name)
	headers := fetch.Headers{Plain: r.Headers}
	tenant := cmp.Or(v.Tenant, headers.Header(cmp.Or(r.TenantHeader, "X-Scope-OrgID")), d.in.Tenant)
	if groups := d.in.Status.Groups; tenant == "" && len(groups) > 0 {
		tenant = groups[0].Tenant
	}
	storage, err := fetch.NewStorage(ctx, fetch.Endpoint{
		URL: v.QueryURL, ConfigFile: v.QueryHTTPConfig, URLFlag: "verify.query_url", ConfigFlag: "verify.query_http_config",
	}, fetch.Tenant{Name: tenant, Header: r.TenantHeader})
	if err != nil {
		return err
	}
	now := time.Now()
	_, err = storage.Query(ctx, fetch.Query{
		Period: compare.Period{From: now.Add(-time.Minute).UnixMilli(), To: now.UnixMilli()},
		Series: []labels.Labels{labels.FromStrings("__name__", sitelink.ProbeSeries)},
	})
	return err
}
