package main

import (
	"net/http"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
)

func TestKubernetesSamplesHaveTheirUsualSize(t *testing.T) {
	k, bytes := newKubernetes(20_000, time.Now()), 0
	for range 20 {
		bytes += len(k.nextBody())
	}
	if size := float64(bytes) / float64(k.sent); size < 56 || size > 60 {
		t.Errorf("%.1f bytes a sample, want about 58", size)
	}
}

func TestWindowSinkCountsEachSampleOnce(t *testing.T) {
	k, to := newKubernetes(seriesPerRequest, time.Now()), newWindowSink(false)
	scrapes := [][]byte{k.nextBody(), k.nextBody(), k.nextBody()}
	for _, i := range []int{0, 0, 2, 1, 2} {
		expect.Equal(t, "status", to.take(scrapes[i], "snappy", 0), http.StatusNoContent)
	}
	expect.Equal(t, "status for zstd", to.take(scrapes[0], "zstd", 0), http.StatusUnsupportedMediaType)
	want := sinkCounts{
		samples: 3 * seriesPerRequest, late: seriesPerRequest,
		useful: float64(len(scrapes[0]) + len(scrapes[1]) + len(scrapes[2])),
	}
	expect.Equal(t, "counts", to.counted(), want)
}
