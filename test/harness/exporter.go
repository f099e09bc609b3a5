package harness

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
)

// Exporter is a scrape target for real Prometheus servers. All its series have one value: 16 times the milliseconds since the exporter
// began, plus the number of the server that scrapes. The URL parameter `scraper` gives this number, 0 to 15.
type Exporter struct {
	Address string
	Began   time.Time

	t          testing.TB
	series     int
	mu         sync.Mutex
	scrape     map[int]int // by number of the server, how often it has scraped
	unanswered int         // number of the server that gets no answer; 0: none
}

// StartExporter serves the given number of series of the counter clock_total.
func StartExporter(t testing.TB, series int) *Exporter {
	e := &Exporter{Began: time.Now(), t: t, series: series, scrape: map[int]int{}}
	server := httptest.NewServer(e)
	e.Address = server.Listener.Addr().String()
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	return e
}

// Clock returns the value that a server with this number would scrape now.
func (e *Exporter) Clock(scraper int) float64 {
	return float64(16*time.Since(e.Began).Milliseconds() + int64(scraper))
}

// StopAnswering leaves the scrapes of one server without an answer from now on; 0 answers all servers again.
func (e *Exporter) StopAnswering(scraper int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.unanswered = scraper
}

// WaitScrapes waits until the server with this number has scraped n more times.
func (e *Exporter) WaitScrapes(scraper, n int) {
	want := -1
	expect.Eventually(e.t, fmt.Sprintf("%d scrapes by server %d", n, scraper), func() error {
		e.mu.Lock()
		defer e.mu.Unlock()
		if want < 0 {
			want = e.scrape[scraper] + n
		}
		return expect.ErrorUnless(e.scrape[scraper] >= want, "%d of %d", e.scrape[scraper], want)
	})
}

// ServeHTTP answers a scrape.
func (e *Exporter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	scraper, _ := strconv.Atoi(r.URL.Query().Get("scraper"))
	e.mu.Lock()
	unanswered := scraper > 0 && e.unanswered == scraper
	if !unanswered {
		e.scrape[scraper]++
	}
	e.mu.Unlock()
	if unanswered {
		<-r.Context().Done()
		return
	}
	value := e.Clock(scraper)
	w.Header().Set("Content-Type", "text/plain; version=0.0.4")
	fmt.Fprintln(w, "# TYPE clock_total counter")
	for i := range e.series {
		fmt.Fprintf(w, "clock_total{series=\"%d\"} %.0f\n", i, value)
	}
}
