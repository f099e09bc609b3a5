package send

import (
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/flow"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/profile"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

const (
	// lettersPerRequest is small, because the letters of a refused request are sent again singly.
	lettersPerRequest = 64
	// lettersAhead is the number of letters from which a round is chosen.
	lettersAhead = 256
	// letterSeriesMax bounds the series whose outcomes a letterQueue remembers.
	letterSeriesMax = 100_000
)

// letterQueue arranges the dead letters of a retry in rounds of concurrent requests, so that each series keeps its
// order. It does no I/O.
//
// A storage may keep a part of a request that it refuses, so a request with several letters must be safe to send
// twice. It therefore has several samples of a series only if the storage accepts repeats. The tests of live samples do
// not show that for letters, which may be older than the out-of-order window, so the queue has its own test.
type letterQueue struct {
	filter *payload.Filter
	pace   *flow.Pace
	next   []*letter
	unread []fsm.DeadLetter // those after next

	refused   map[letterSeries]bool        // the latest letter of the series was refused again
	delivered map[letterSeries]firstSample // of float series
	tested    map[string]time.Duration     // by database, the span that tests have allowed
	due       *repeatTest
	testAfter time.Time
	testPause time.Duration
}

type letterSeries struct {
	database string
	identity uint64
}

// letter is a dead letter that is ready to be sent.
type letter struct {
	id             string
	request        *payload.Request // nil if it is unsendable
	unsendable     error
	size           payload.Size
	series         map[letterSeries]payload.Series
	oldest, newest int64
	span           time.Duration // the longest time between two samples of one series
	isAlone        bool          // it was in a request that was not delivered
}

// joinedLetters are the letters of one request.
type joinedLetters []*letter

func (j joinedLetters) request() *payload.Request {
	r := j[0].request.With()
	for _, l := range j {
		r.Pieces = append(r.Pieces, l.request.Pieces...)
	}
	return r
}

// firstSample locates the oldest delivered sample of a series.
type firstSample struct {
	request *payload.Request
	series  payload.Series
}

// repeatTest is a delivered sample, and the distance to the newest delivered sample of its series.
type repeatTest struct {
	first  firstSample
	span   time.Duration
	sample *payload.Request
}

func newLetterQueue(filter *payload.Filter, pace *flow.Pace, letters []fsm.DeadLetter) *letterQueue {
	return &letterQueue{
		filter: filter, pace: pace, unread: letters, testPause: time.Second,
		refused: map[letterSeries]bool{}, delivered: map[letterSeries]firstSample{}, tested: map[string]time.Duration{},
	}
}

func (q *letterQueue) len() int { return len(q.next) + len(q.unread) }

// read decodes a letter. If its series are not known, because it is damaged or is sent as classic series, it covers all
// time, which gives it a round of its own.
func (q *letterQueue) read(stored *fsm.DeadLetter) *letter {
	l := &letter{id: stored.ID, oldest: math.MinInt64, newest: math.MaxInt64, series: map[letterSeries]payload.Series{}}
	if l.request, l.unsendable = q.filter.RequestFor(stored); l.unsendable != nil {
		return l
	}
	l.size = l.request.Size()
	c, err := l.request.Pieces[0].Decode(l.request.Protocol)
	if err != nil || l.request.HasClassic() {
		return l
	}
	l.oldest, l.newest = math.MaxInt64, math.MinInt64
	for _, s := range c.Series {
		if s.Samples > 0 {
			l.series[letterSeries{q.filter.Profile.Database(l.request.Tenant), c.Identity(s)}] = s
			l.oldest = min(l.oldest, s.Oldest)
			l.newest = max(l.newest, s.Newest)
			l.span = max(l.span, between(s.Oldest, s.Newest))
		}
	}
	return l
}

// between returns the time from one timestamp to a later one. It does not overflow.
func between(from, to int64) time.Duration {
	return time.Duration(min(uint64(to-from), math.MaxInt32)) * time.Millisecond
}

// candidates returns the first letter, and those that may be sent with it. Together they are no larger than an ordinary
// request, so that live samples keep their share of the link. They are close in time, because a stored sample can make
// much older ones of other series too old.
func (q *letterQueue) candidates() []*letter {
	limit, size := q.pace.Limit(), payload.Size{}
	oldest, newest := int64(math.MaxInt64), int64(math.MinInt64)
	n := 0
	for ; n < min(q.len(), lettersAhead); n++ {
		if n == len(q.next) {
			q.next = append(q.next, q.read(&q.unread[0]))
			q.unread = q.unread[1:]
		}
		size = size.Plus(q.next[n].size)
		oldest = min(oldest, q.next[n].oldest)
		newest = max(newest, q.next[n].newest)
		if !size.Fits(limit) || between(oldest, newest) > profile.SpanMax {
			break
		}
	}
	return q.next[:max(n, 1)]
}

// seriesUse is what the letters that a round has looked at do with a series.
type seriesUse struct {
	request        int // its position in the round, or waits
	oldest, newest int64
}

// waits is the request of a letter that is left for a later round.
const waits = -1

// nextRound returns up to most requests that share no series, and overtake no letter with one of their series.
func (q *letterQueue) nextRound(most int) (round []joinedLetters) {
	candidates := q.candidates()
	if len(candidates) == 1 {
		return []joinedLetters{{candidates[0]}}
	}
	type kind struct {
		tenant   string
		protocol wire.Protocol
	}
	open, uses := map[kind]int{}, map[letterSeries]seriesUse{}
	for _, l := range candidates {
		k, span := kind{l.request.Tenant, l.request.Protocol}, q.spanFor(l.request.Tenant)
		mayJoin := !l.isAlone && l.span <= span && !q.hasRefusedSeries(l)
		at, isOpen := open[k]
		if !mayJoin || !isOpen || !q.hasRoom(round[at], l) {
			at = len(round)
		}
		if at == most || !l.mayFollow(uses, at, span) {
			at = waits
		}
		l.addTo(uses, at)
		if at == waits {
			continue
		}
		if at == len(round) {
			round = append(round, nil)
		}
		round[at] = append(round[at], l)
		if mayJoin {
			open[k] = at
		}
	}
	return round
}

// spanFor returns the time that the samples of one series may span in a request with several letters.
func (q *letterQueue) spanFor(tenant string) time.Duration {
	if repeats := q.filter.Profile.RepeatsOf(tenant); !repeats.MayTestRepeats {
		return repeats.Span
	}
	return q.tested[q.filter.Profile.Database(tenant)]
}

func (q *letterQueue) hasRefusedSeries(l *letter) bool {
	for key := range l.series {
		if q.refused[key] {
			return true
		}
	}
	return false
}

func (q *letterQueue) hasRoom(j joinedLetters, l *letter) bool {
	return len(j) < lettersPerRequest && q.pace.PartsFor(append(slices.Clip(j), l).request()) <= 1
}

// mayFollow reports whether a letter may be in a request. The earlier letters of its series must all be in that request
// too, and have only older samples: Prometheus confirms a request whose own samples are out of order, and drops them.
func (l *letter) mayFollow(uses map[letterSeries]seriesUse, request int, span time.Duration) bool {
	for key, s := range l.series {
		use, isUsed := uses[key]
		if isUsed && (use.request != request || s.Oldest <= use.newest || between(use.oldest, s.Newest) > span) {
			return false
		}
	}
	return true
}

func (l *letter) addTo(uses map[letterSeries]seriesUse, request int) {
	for key, s := range l.series {
		if use, isUsed := uses[key]; isUsed {
			s.Oldest = use.oldest
		}
		uses[key] = seriesUse{request, s.Oldest, s.Newest}
	}
}

// record removes the letters that a response has settled. The others are sent singly from now on.
func (q *letterQueue) record(letters joinedLetters, a client.Answer) {
	if !letters.isSettledBy(a) {
		for _, l := range letters {
			l.isAlone = true
		}
		return
	}
	q.next = slices.DeleteFunc(q.next, func(l *letter) bool { return slices.Contains(letters, l) })
	if len(q.refused)+len(q.delivered) > letterSeriesMax {
		clear(q.refused)
		clear(q.delivered)
	}
	for _, l := range letters {
		if a.Outcome == client.Delivered {
			q.recordDelivered(l)
			continue
		}
		for key := range l.series {
			q.refused[key] = true
		}
	}
}

// recordDelivered also looks for the test that could allow the longest span.
func (q *letterQueue) recordDelivered(l *letter) {
	tested := q.spanFor(l.request.Tenant)
	mayTest := tested < profile.SpanMax && q.filter.Profile.RepeatsOf(l.request.Tenant).MayTestRepeats
	for key, s := range l.series {
		delete(q.refused, key)
		if !mayTest || !s.IsFloat() {
			continue
		}
		first, isKnown := q.delivered[key]
		if !isKnown || s.Oldest < first.series.Oldest {
			first = firstSample{l.request, s}
			q.delivered[key] = first
		}
		span := between(first.series.Oldest, s.Newest)
		if span > tested && (q.due == nil || span > q.due.span) {
			q.due = &repeatTest{first: first, span: span}
		}
	}
}

// takeRepeatTest returns the test that is due after a round, or nil. A few letters are not worth one.
func (q *letterQueue) takeRepeatTest() *repeatTest {
	test := q.due
	q.due = nil
	if test == nil || q.len() < lettersPerRequest || time.Now().Before(q.testAfter) {
		return nil
	}
	for c := range test.first.request.Decode() {
		test.sample = c.Single(test.first.series, test.first.series.Oldest)
	}
	return test
}

// recordRepeatTest allows a quarter more than was tested, because scrapes are not evenly spaced. A refused sample may
// just have left the window, so a newer one is tested after a growing pause.
func (q *letterQueue) recordRepeatTest(test *repeatTest, isAccepted bool) {
	if isAccepted {
		q.tested[q.filter.Profile.Database(test.sample.Tenant)] = test.span * 5 / 4
		return
	}
	clear(q.delivered)
	q.testAfter = time.Now().Add(q.testPause)
	q.testPause *= 2
}
