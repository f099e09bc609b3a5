package server_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
)

func TestStatusNotesADestinationThatFiltersAllSamples(t *testing.T) {
	url := newStorage(t).URL
	n := start(t, "remote_write: [{name: lts, url: '"+url+"', "+
		"write_relabel_configs: [{action: keep, source_labels: [prometheus_replica], regex: '.*-0'}]}]\n")
	notes := func() string {
		now := time.Now().Add(time.Duration(n.ahead.Load()))
		expect.Equal(t, "status", n.write("?highlander_group=prod&highlander_source=a", now.UnixMilli()), http.StatusNoContent)
		return strings.Join(new(n.status()).Notes(now), " ")
	}
	expect.Equal(t, "notes at first", notes(), "")
	n.eventually("noted", func() bool {
		n.ahead.Add(int64(time.Second))
		return strings.Contains(notes(), "lts has received no samples for")
	})
	expect.Equal(t, "problems, which would page somebody", len(n.status().Problems), 0)

	n.configure(withDestination(url))
	expect.NoError(t, n.Reload())
	n.eventually("delivering", func() bool { return notes() == "" })
}
