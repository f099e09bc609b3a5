package main

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/cmd/internal/tools/audit/compare"
	"github.com/highlander-io/highlander/cmd/internal/tools/audit/fetch"
	"github.com/highlander-io/highlander/cmd/internal/tools/audit/verify"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
)

// record tells the cluster the result of a run on a node. report is nil if the run has failed.
func (r *comparison) record(report *verify.Report) {
	if !r.isRecorded {
		return
	}
	run := fsm.VerifyRun{Destination: r.destination, Result: fsm.VerifyFailed, Period: fsm.Period(r.period), IsNarrowed: r.isNarrowed}
	if report != nil {
		findings, _ := report.Span(compare.Faults...)
		run.Result = report.Result
		run.Findings = fsm.Period(findings)
		run.Groups = uint64(len(compare.GroupBy(report.Groups, (*verify.GroupReport).ID)))
		run.IsEverySeries = report.IsOfEverySeries() && len(report.Ignored) == 0
	}
	if err := r.nodeClient().post(api.VerifyRunPath, run, nil); err != nil {
		fmt.Fprintln(r.errOut, "The cluster has not recorded this result:", escapeUnprintable(err.Error()))
	}
}

// decideRecording says what the run means for the cluster, once its servers and its storage are known.
func (r *comparison) decideRecording(doc *api.Document, configured config.Verify) {
	o := &r.options
	isConfigured := configured.QueryURL != "" && cmp.Or(configured.Destination, r.destination) == r.destination
	isOtherStorage := isConfigured && (o.Storage.URL != configured.QueryURL || o.Tenant != configured.Tenant)
	r.isRecorded = doc.Cluster.FeatureLevel >= fsm.Level7 && !r.lacksRules && !isOtherStorage

	isLeftOut := func(address string) bool {
		return !slices.ContainsFunc(o.Servers, func(server fetch.Endpoint) bool { return server.URL == address })
	}
	r.isNarrowed = r.IsSet("match") || r.IsSet("ignore") || slices.ContainsFunc(configured.Prometheus, isLeftOut)
}
