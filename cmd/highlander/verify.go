package main

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/common/model"
	"github.com/urfave/cli/v2"

	"github.com/highlander-io/highlander/cmd/internal/text"
	"github.com/highlander-io/highlander/cmd/internal/tools/compare"
	"github.com/highlander-io/highlander/cmd/internal/tools/fetch"
	"github.com/highlander-io/highlander/cmd/internal/tools/verify"
)

func verifyCommand(p *program) *cli.Command {
	return &cli.Command{
		Name: "verify", Usage: "check that the storage has what the Prometheus servers have",
		Description: "It only reads, and needs no node, so it can judge any path from the servers to a storage. If the flags name a\n" +
			"node, it also applies the destination's relabelling, and tells the backlog from what is missing. The exit status\n" +
			"is 0 only if the storage is complete.\n" +
			"\n" +
			"    highlander verify --prometheus http://a:9090 --prometheus http://b:9090 --query-url http://lts:8428",
		Flags: readFlags(comparisonFlags()...), Action: p.action(verifyStorage),
	}
}

// comparisonFlags returns the flags that verify and refill share.
func comparisonFlags() []cli.Flag {
	const httpConfig = "`FILE` basic_auth, authorization, tls_config and the like, as in Prometheus' configuration, for "
	return []cli.Flag{
		&cli.StringSliceFlag{Name: "prometheus", Usage: "`URL` a Prometheus server; repeat it for each replica"},
		&cli.StringFlag{Name: "query-url", Usage: "`URL` the storage's query API, as Grafana has it"},
		&cli.StringFlag{Name: "since", Value: "24h", Usage: "`TIME` where to begin: an age, or a date such as 2026-03-01T08:00 in UTC"},
		&cli.StringFlag{Name: "until", Value: "2m", Usage: "`TIME` where to end"},
		&cli.StringSliceFlag{Name: "match", Usage: "`SELECTOR` check all series that match (default: every up, and a sample of the rest)"},
		&cli.StringFlag{Name: "remote-write", Usage: "`NAME` the servers' entry of remote_write: its name, its number or a part of its URL"},
		&cli.StringSliceFlag{Name: "replica-label", Usage: "`NAME` a label that is removed on the way, beside the usual ones and the node's"},
		&cli.StringFlag{Name: "tenant", Usage: "`NAME` the tenant for queries (default: the one that the samples are written with)"},
		&cli.StringFlag{Name: "destination", Usage: "`NAME` the node's destination that writes to the storage, if it has several"},
		&cli.StringFlag{Name: "prometheus.http-config", Usage: httpConfig + "the servers"},
		&cli.StringFlag{Name: "query.http-config", Usage: httpConfig + "the storage"},
		&cli.IntFlag{Name: "reads", Value: 1, Usage: "`N` how many reads from the servers may run at once"},
	}
}

func verifyStorage(c *invocation) error {
	options, period, err := c.readComparisonFlags()
	if err != nil {
		return err
	}
	run := &comparison{invocation: c}
	report, err := run.begin(options, period, c.namesNode())
	if err != nil {
		return c.printFailure(err)
	}
	result := struct {
		*verify.Report
		RefillCommand string `json:"refill_command,omitempty"`
	}{report, c.refillCommandFor(report)}
	if err := c.out.print(result, func() {
		run.printReport(report)
		run.printAdvice(report, result.RefillCommand)
	}); err != nil || report.Result == verify.Complete {
		return err
	}
	return errPrinted
}

// printFailure tells a program that reads the JSON why the exit status is 1, and returns the error.
func (c *invocation) printFailure(err error) error {
	failure := struct {
		Result string `json:"result"`
		Error  string `json:"error"`
	}{verify.Failed, err.Error()}
	return errors.Join(err, c.out.print(failure, func() {}))
}

// comparison is a run of verify or refill.
type comparison struct {
	*invocation
	checker     *verify.Checker
	destination string // empty without a node
	lacksRules  bool   // the node was reached over its web port, which does not show its configuration
}

// begin reads the configurations, and compares once.
func (r *comparison) begin(options verify.Options, period compare.Period, usesNode bool) (*verify.Report, error) {
	if err := r.open(options, usesNode); err != nil {
		return nil, err
	}
	return r.verify(period, r.showingTime())
}

func (r *comparison) open(options verify.Options, usesNode bool) (err error) {
	if usesNode {
		if options.Node, err = r.readNode(); err != nil {
			return err
		}
	}
	r.checker, err = verify.Open(r.ctx, options)
	return err
}

// showingTime is how long a storage may need until a query shows what it has confirmed.
func (r *comparison) showingTime() time.Duration { return 3 * r.watchInterval / 2 }

// verify compares a period. With a node it first gives the storage some time, so that samples which have just left the
// backlog do not seem to be missing.
func (r *comparison) verify(period compare.Period, patience time.Duration) (*verify.Report, error) {
	scope, err := r.scopeOf(period, "Comparing")
	if err != nil {
		return nil, err
	}
	if scope.Backlog != nil {
		if err := fetch.Pause(r.ctx, patience); err != nil {
			return nil, err
		}
	}
	return r.checker.Verify(r.ctx, scope)
}

func (c *invocation) readComparisonFlags() (o verify.Options, p compare.Period, err error) {
	endpoint := func(address, urlFlag, configFlag string) fetch.Endpoint {
		return fetch.Endpoint{URL: address, ConfigFile: c.String(configFlag), URLFlag: "--" + urlFlag, ConfigFlag: "--" + configFlag}
	}
	o = verify.Options{
		Storage:     endpoint(c.String("query-url"), "query-url", "query.http-config"),
		RemoteWrite: c.String("remote-write"), Tenant: c.String("tenant"), ReplicaLabels: c.StringSlice("replica-label"),
		Reads: c.Int("reads"), AreRulesUnchanged: c.Bool("rules-unchanged"), Now: c.now,
	}
	for _, address := range c.StringSlice("prometheus") {
		server := endpoint(address, "prometheus", "prometheus.http-config")
		if slices.Contains(o.Servers, server) {
			return o, p, usageErrorf(c.Context, "--prometheus names one server twice")
		}
		o.Servers = append(o.Servers, server)
	}
	switch {
	case len(o.Servers) == 0:
		return o, p, usageErrorf(c.Context, "--prometheus is missing: name each server, as in --prometheus http://a:9090")
	case o.Storage.URL == "":
		return o, p, usageErrorf(c.Context, "--query-url is missing: name the storage, as in --query-url http://lts:8428")
	case o.Reads < 1:
		return o, p, usageErrorf(c.Context, "--reads: expected 1 or more, got %d", o.Reads)
	}
	for _, e := range append([]fetch.Endpoint{o.Storage}, o.Servers...) {
		if _, err := e.Parse(); err != nil {
			return o, p, usageErrorf(c.Context, "%s", err)
		}
	}
	for _, selector := range c.StringSlice("match") {
		matchers, err := fetch.ParseSelector(selector)
		if err != nil {
			return o, p, usageErrorf(c.Context, "--match: %s", err)
		}
		o.Selectors = append(o.Selectors, matchers)
	}
	p, err = c.readPeriod()
	return o, p, err
}

func (c *invocation) readPeriod() (compare.Period, error) {
	now := c.now()
	var times [2]time.Time
	for i, flag := range []string{"since", "until"} {
		var isValid bool
		if times[i], isValid = parseTime(c.String(flag), now); !isValid {
			return compare.Period{}, usageErrorf(c.Context, "--%s: expected an age such as 90m or 2d, or a date such as "+
				"2026-03-01 or 2026-03-01T08:00:00Z, got %q", flag, c.String(flag))
		}
	}
	since, until := times[0], times[1]
	if until.After(now) {
		until = now
	}
	if since.UnixMilli() >= until.UnixMilli() {
		return compare.Period{}, usageErrorf(c.Context, "--since must be before --until, but the period is from %s to %s UTC",
			timeText(since), timeText(until))
	}
	return compare.Period{From: max(since.UnixMilli(), 0), To: until.UnixMilli()}, nil
}

// parseTime reads an age, a date, or seconds since 1970. A date without a zone is in UTC, as all output is.
func parseTime(value string, now time.Time) (time.Time, bool) {
	if value == "now" {
		return now, true
	}
	if age, err := model.ParseDuration(value); err == nil {
		return now.Add(-time.Duration(age)), true
	}
	for _, layout := range []string{
		time.RFC3339, "2006-01-02T15:04Z07:00", "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateTime, "2006-01-02 15:04", time.DateOnly,
	} {
		if t, err := time.Parse(layout, value); err == nil {
			return t, true
		}
	}
	const digitsOfUnixTime = 10 // a shorter number is an age without its unit
	seconds, err := strconv.ParseUint(value, 10, 64)
	return time.Unix(int64(seconds), 0), err == nil && len(value) == digitsOfUnixTime
}

// progressEvery is the time between two lines of progress, in watch intervals.
const progressEvery = 3

// progressPrinter returns a function that says now and then how far a long piece of work has got.
func (c *invocation) progressPrinter(activity string) func(done float64) {
	began := c.now()
	last := began
	return func(done float64) {
		now := c.now()
		if now.Sub(last) < progressEvery*c.watchInterval || done <= 0 || done >= 1 {
			return
		}
		last = now
		left := now.Sub(began).Seconds() * (1 - done) / done
		fmt.Fprintf(c.errOut, "%s: %.0f %%, %s left\n", activity, 100*done, text.About(left))
	}
}
