package logscan

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/standby"
)

// samplesMax bounds one search, to about 32 MB.
const samplesMax = 1 << 20

// UnloggedState is the part of the replicated state that Unlogged reads.
type UnloggedState interface {
	RecentStart(span time.Duration) uint64
}

// Unlogged compares the standby buffer with the log, by series and exact timestamp.
//
// A table or a cutoff knows only the newest sample of a series, which is not enough for a sender that sends out of
// order. Request ids do not help either: a second path, and some retries, split the same samples into different
// requests. Only the log shows which samples were taken from a server, and a new leader can read it too. Samples that
// the log no longer has are stored again.
type Unlogged struct {
	State    UnloggedState
	Standbys *standby.Buffer
	Recent   *Reader
	Options  func() *decode.Options
}

// Read decodes a buffered request and calls use with it. If the request has left the buffer or cannot be decoded, Read
// returns nil without calling use. The exception is decode.ErrOverloaded, which it returns, so that the caller can try
// again.
func (f *Unlogged) Read(source standby.Source, it *standby.Item, use func(*decode.Request) error) error {
	rq, err := decode.Buffered(f.Standbys, source, it, f.Options())
	if errors.Is(err, decode.ErrOverloaded) {
		return err
	}
	if err != nil {
		return nil
	}
	defer rq.Release()
	rq.SetID(it.ID)
	return use(rq)
}

// Filter selects the samples of a request to search for: those of series i that are older than before[i], or all
// samples if before is nil. If isWanted is false, the request is skipped.
type Filter func(*decode.Request) (before []int64, isWanted bool)

// All is the Filter for every sample.
func All(*decode.Request) (before []int64, isWanted bool) { return nil, true }

// Samples is the result of a search.
type Samples struct {
	// Items are the requests that were compared: the wanted ones, in order, until the search was full.
	Items []*standby.Item
	IsCut bool // there was no room for all

	lacking map[uint64]*standby.Item // the first request that has the sample
	times   fsm.Period
}

// keyOf returns the key in Samples.lacking for the sample of a series at a timestamp. series is the hash of its labels,
// which is already well distributed. The timestamp is multiplied by a large odd constant to spread it over all bits.
func keyOf(series uint64, ms int64) uint64 { return series + uint64(ms)*0x9e3779b97f4a7c15 }

// Find returns the samples of items that are missing from the log. It compares them with the batches from all paths of
// the source's server. It first collects the samples that filter selects, up to about samplesMax, and then reads the
// recent log and removes those that it finds.
func (f *Unlogged) Find(ctx context.Context, source standby.Source, items []*standby.Item, filter Filter) (*Samples, error) {
	s := &Samples{lacking: map[uint64]*standby.Item{}, times: fsm.Period{From: math.MaxInt64, To: math.MinInt64}}
	for _, it := range items {
		if len(s.lacking) >= samplesMax {
			s.IsCut = true
			break
		}
		if err := f.add(s, source, it, filter); err != nil {
			return nil, err
		}
	}
	if s.IsEmpty() {
		return s, nil
	}
	job := &Job{
		Group: source.Group, From: f.State.RecentStart(fsm.MarginMax), Labels: f.Options().Labels, WithLate: true,
		Begin: func(*Entry) {}, Use: s.removeLogged,
		Wants: func(e *Entry) bool {
			overlaps := e.Counts.MinTime <= s.times.To && e.Counts.MaxTime >= s.times.From
			return overlaps && e.Flags&fsm.FlagPostponed == 0 && fsm.ServerOf(e.Source) == fsm.ServerOf(source.Name)
		},
	}
	f.Recent.Add(job)
	return s, f.Recent.Wait(ctx, job)
}

// add adds a request to the search, unless filter skips it. Its selected samples count as missing until the log shows
// them. A sample that several requests have belongs to the first one. A request that an earlier search has dealt with
// is listed without being read.
func (f *Unlogged) add(s *Samples, source standby.Source, it *standby.Item, filter Filter) error {
	s.Items = append(s.Items, it)
	if it.Tally.IsLogged() {
		return nil
	}
	return f.Read(source, it, func(rq *decode.Request) error {
		before, isWanted := filter(rq)
		if !isWanted {
			s.Items = s.Items[:len(s.Items)-1]
			return nil
		}
		for i, hash := range rq.Hashes() {
			if rq.Scan.Series[i].Reason != "" {
				continue
			}
			rq.Scan.Times(i, func(ms int64) {
				if key := keyOf(hash, ms); s.lacking[key] == nil && (before == nil || ms < before[i]) {
					s.lacking[key] = it
					s.times = fsm.Period{From: min(s.times.From, ms), To: max(s.times.To, ms)}
				}
			})
		}
		return nil
	})
}

// removeLogged removes the samples of a batch in the log from those that count as missing.
func (s *Samples) removeLogged(d *Decoded) {
	if d.Err != nil { // no destination gets the batch either
		return
	}
	for i, hash := range d.Hashes {
		d.Scan.Times(i, func(ms int64) { delete(s.lacking, keyOf(hash, ms)) })
	}
}

// IsEmpty reports whether the log has all samples that were searched for.
func (s *Samples) IsEmpty() bool { return len(s.lacking) == 0 }

// IsLogged reports whether the log has a sample, which must be one that was searched for.
func (s *Samples) IsLogged(series uint64, ms int64) bool { return s.lacking[keyOf(series, ms)] == nil }

// KeepOnly removes the samples from a decoded request that are in the log or in an earlier request. It returns the
// number of remaining samples, and the hashes of their series.
func (s *Samples) KeepOnly(rq *decode.Request, it *standby.Item) (samples uint64, series []uint64) {
	var times []int64
	for i, hash := range rq.Hashes() {
		if rq.Scan.Series[i].Reason != "" {
			continue
		}
		times = times[:0]
		rq.Scan.Times(i, func(ms int64) {
			if s.lacking[keyOf(hash, ms)] == it {
				times = append(times, ms)
			}
		})
		if uint64(len(times)) < rq.Scan.Series[i].Counts.Samples() {
			slices.Sort(times)
			rq.Scan.KeepOnly(i, times)
		}
		if len(times) > 0 {
			samples += uint64(len(times))
			series = append(series, hash)
		}
	}
	return samples, series
}
