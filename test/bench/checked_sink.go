package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"time"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/badlink"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// checkedScrapesMax is a little over an hour.
const checkedScrapesMax = 256

// checkedSink is a storage with an out-of-order window, which compares the labels, time and value of each sample with
// those of a checkedSite.
type checkedSink struct {
	site *checkedSite
	link *badlink.Link

	mu     sync.Mutex
	values *siteValues
	stored []storedScrapes // by series
	counts checkedCounts
	scan   wire.Request
	raw    []byte
}

type storedScrapes struct {
	bits   [checkedScrapesMax / 64]uint64
	newest int
}

type checkedCounts struct {
	samples  int // one for each scrape of a series, from whichever server
	repeated int
	late     int // samples that first came after a newer one of their series
	wrong    int // samples that no server has sent
}

func newCheckedSink(site *checkedSite) *checkedSink {
	return &checkedSink{site: site, values: site.newValues(), stored: make([]storedScrapes, len(site.series))}
}

// startCheckedSink starts a sink behind a link of 20 Mbit/s, which is down.
func startCheckedSink(s *harness.Stage, site *checkedSite) *checkedSink {
	k := newCheckedSink(site)
	server := httptest.NewServer(k)
	s.Cleanup(server.Close)
	k.link = badlink.Start(s, server.Listener.Addr().String(), badlink.Options{BytesPerSecond: 2_500_000, RoundTrip: 50 * time.Millisecond})
	k.link.Down()
	return k
}

func (k *checkedSink) url() string { return "http://" + k.link.Address() + "/api/v1/write" }

func (k *checkedSink) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler) // the link has cut the request
	}
	if err := k.store(body, r.Header.Get("Content-Encoding")); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
	}
}

func (k *checkedSink) store(body []byte, encoding string) (err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if encoding == "zstd" { // from a current vmagent
		k.raw, err = zstdReader().DecodeAll(body, k.raw[:0])
	} else {
		k.raw, err = wire.Decompress(k.raw, body, 1<<30)
	}
	if err != nil {
		return err
	}
	if err = k.scan.Index(k.raw); err != nil {
		return err
	}
	var readings []wire.Reading
	for i := range k.scan.Series {
		readings = k.scan.AppendReadings(readings[:0], i)
		series, isKnown := k.site.numbers[k.scan.WrittenHash(i)]
		if !isKnown {
			k.counts.wrong += len(readings)
			continue
		}
		for _, r := range readings {
			k.storeSample(int(series), r)
		}
	}
	return nil
}

func (k *checkedSink) storeSample(series int, r wire.Reading) {
	since := time.Duration(r.Time-k.site.start.UnixMilli()-k.site.series[series].offset) * time.Millisecond
	scrape, delay := int(since/checkedInterval), since%checkedInterval
	isScraped := since >= 0 && scrape < checkedScrapesMax && (delay == 0 || delay == standbyDelay)
	if !isScraped || r.Value != k.values.at(series, scrape) {
		k.counts.wrong++
		return
	}
	stored := &k.stored[series]
	word, bit := &stored.bits[scrape/64], uint64(1)<<(scrape%64)
	if *word&bit != 0 {
		k.counts.repeated++
		return
	}
	*word |= bit
	k.counts.samples++
	if scrape < stored.newest {
		k.counts.late++
	}
	stored.newest = max(stored.newest, scrape)
}

func (k *checkedSink) counted() checkedCounts {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.counts
}

// await waits until the sink has so many samples.
func (k *checkedSink) await(s *harness.Stage, samples int) {
	expect.EventuallyWithin(s, catchUpMax, fmt.Sprint(samples, " samples at the storage"), func() error {
		if got := k.counted(); got.samples < samples {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
}

// checkAll fails unless the sink gets every sample of so many scrapes, in order, and nothing else.
func (k *checkedSink) checkAll(s *harness.Stage, scrapes int) {
	k.await(s, scrapes*len(k.stored))
	got := k.counted()
	expect.Equal(s, "samples at the storage", got, checkedCounts{samples: scrapes * len(k.stored), repeated: got.repeated})
}

// measure returns a function that describes the delivery from now until it is called.
func (k *checkedSink) measure() func() string {
	settled := func() float64 {
		c := k.link.Counts()
		return float64(c.Carried - c.Pending)
	}
	bytes, before, began := settled(), k.counted().samples, time.Now()
	return func() string {
		samples := float64(k.counted().samples - before)
		return fmt.Sprintf("%.1f bytes a sample, %.0f samples/s", (settled()-bytes)/samples, samples/time.Since(began).Seconds())
	}
}
