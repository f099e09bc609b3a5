package server_test

import (
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
)

// The outage that the disk covers follows the room, of which max_backlog_bytes may leave less than the disk does.
func TestStatusSaysWhichOutageTheDiskCovers(t *testing.T) {
	n := start(t, "remote_write: [{name: lts, url: '"+newStorage(t).URL+"', max_backlog_bytes: 100MiB}]\n")
	_, metrics := n.get("/metrics")
	expect.Equal(t, "unknown at first", strings.Contains(metrics, "\nhighlander_storage_outage_covered_seconds NaN\n"), true)
	at := time.Now().UnixMilli()
	send := func() {
		at++
		expect.Equal(t, "status", n.write("?highlander_group=prod&highlander_source=a", at), http.StatusNoContent)
	}
	n.eventually("counting", func() bool { send(); return n.status().Groups[0].AcceptedPerSecond > 0 })
	for range 100 {
		send()
	}
	n.ahead.Store(int64(40 * time.Second))
	n.eventually("measured", func() bool { return n.status().Storage.OutageCoveredSeconds != nil })
	status := n.status()
	// Each batch has one sample, and takes about 150 bytes.
	bytes := *status.Storage.OutageCoveredSeconds * status.Groups[0].AcceptedPerSecond * 150
	if bytes < 50<<20 || bytes > 200<<20 {
		t.Errorf("%.0f s at %.1f samples/s are %.0f bytes, want about 100MiB", *status.Storage.OutageCoveredSeconds,
			status.Groups[0].AcceptedPerSecond, bytes)
	}
	sentences := regexp.MustCompile(`The disk covers an outage of [^.]+\. ` +
		`The max_backlog_bytes of lts covers about \d+ (hours|days); after that, all writes are rejected\.`)
	if _, page := n.get("/"); !sentences.MatchString(page) {
		t.Error(page)
	}
}

func TestOutageSaysWhenItsBacklogIsTooOld(t *testing.T) {
	expect.Slow(t)
	t.Parallel()
	var status atomic.Int64
	status.Store(http.StatusBadGateway)
	n := start(t, "remote_write: [{name: lts, url: '"+newFailingStorage(t, &status)+"', out_of_order_time_window: 12h, "+
		"queue_config: {sample_age_limit: 1d}}]")
	// The source was two hours behind. One exporter's timestamps are much older, which says nothing about the backlog.
	n.write("?highlander_group=prod&highlander_source=a", 1000, time.Now().Add(-2*time.Hour).UnixMilli())
	want := "After another 10h, the oldest ones are too old for the storage's out_of_order_time_window, if other senders " +
		"write to the same tenant. After another 22h, the oldest ones are too old for sample_age_limit, and are dropped."
	n.eventually(want, func() bool { return strings.Contains(n.awaitProblem("HTTP 502").Detail, want) })
	_, metrics := n.get("/metrics")
	metric := regexp.MustCompile(`time_to_too_old_seconds{destination="lts",limit="out_of_order_time_window"} 359\d\d\n`)
	expect.Equal(t, "has the metric", metric.MatchString(metrics), true)
}
