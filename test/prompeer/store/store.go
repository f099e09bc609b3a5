package store

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
)

// Kind describes a storage.
type Kind struct {
	Name            string
	Heads           int
	Window          time.Duration
	KeepsGood       bool // as Cortex and Mimir; otherwise all or nothing, as Prometheus
	OwnWords        bool // highlander does not know the texts of its errors
	FailsDuplicates bool // it responds 500 to a sample that is not the newest of its series
	DropsHistograms bool // with a 2xx, as a default Cortex
	ReadsV2         bool // otherwise it reads remote write 2.0 as an empty request
	ScrapesItself   bool // each head begins with a sample of OwnSeries
	// IsVictoria makes it accept any order, keep repeats, misread custom buckets, read zstd, and identify itself.
	IsVictoria bool
	Proxy      Proxy

	DecodedMax  int // 0: no limit
	TooLarge    int // the status for a request above DecodedMax; 0: 413
	SeriesLimit int // of one head; 0: no limit
	LimitIs429  bool
	Latency     time.Duration // for the caller of Write, which does not wait
}

// Account is what selects a database of the storage.
type Account struct{ Path, User, Tenant string }

// Series is a stored series, with its samples in order of time.
type Series struct {
	Account Account
	Labels  labels.Labels
	Samples []Sample
}

// Sample is a stored sample. The Value of a native histogram is its sum.
type Sample struct {
	Time      int64
	Value     float64
	Histogram *histogram.FloatHistogram
}

// database has the samples of one account.
type database interface {
	write(*prompb.WriteRequest) (status int, text string)
	read() []Series
}

// Store is a storage. An account exists from its first write on.
type Store struct {
	Kind
	// Down has a counter for each head, which is down while that is above zero.
	Down []atomic.Int32

	t   testing.TB
	dir string

	mu       sync.Mutex
	accounts map[Account]database
	closers  []func() error
}

// New returns a storage that is closed at the end of the test.
func New(t testing.TB, k Kind) *Store {
	s := &Store{Kind: k, Down: make([]atomic.Int32, k.Heads), t: t, dir: t.TempDir(), accounts: map[Account]database{}}
	t.Cleanup(func() {
		for _, closeHead := range s.closers {
			expect.NoError(t, closeHead())
		}
	})
	return s
}

// Write stores the samples that the storage accepts, and returns its response.
func (s *Store) Write(a Account, req *prompb.WriteRequest) (status int, text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.accounts[a] != nil:
	case s.IsVictoria:
		s.accounts[a] = &victoria{down: &s.Down[0], series: map[uint64]*Series{}}
	default:
		s.accounts[a] = s.openHeads()
	}
	return s.accounts[a].write(req)
}

// Read returns the series of all accounts, including the samples that came out of order.
func (s *Store) Read() (all []Series) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for account, db := range s.accounts {
		for _, series := range db.read() {
			series.Account = account
			all = append(all, series)
		}
	}
	return all
}
