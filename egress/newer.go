package egress

import (
	"context"
	"errors"
	"iter"
	"math/bits"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/fsm/wire"
)

// A storage may refuse the beginning of a backlog for its time, in words of its own, and take what follows. Only a newer
// sample shows that. But a storage that refuses everything, and recovers just when it gets such a sample, refuses the
// older ones of that series afterwards. So newer samples are tried rarely.

const (
	// jumpFirst is how much newer the first sample is that jumpAhead tries.
	jumpFirst = time.Minute
	// jumpEvery is after how many rounds without proof it is called again, at the latest.
	jumpEvery = 128
	// walkTime is how far an earlier leader may have got ahead of the cursor, and walkStepsMax bounds the samples in it
	// that one round tries.
	walkTime     = 2 * stretchTimeMax
	walkStepsMax = 256
	// walkAgain is after how many rounds a walk begins anew, because its series may be refused for another reason.
	walkAgain = 16
)

// walk goes through the samples of one series that may be repeats, up to the first that the destination lacks.
type walk struct {
	from *account
	of   series
	at   int64 // time of the last refused sample
}

// tryNewerSamples sends newer samples of a refused series until one is accepted. isUncertain says that an earlier
// attempt may have stored some of them.
func (s *session) tryNewerSamples(ctx context.Context, from *account, of series, isUncertain bool) error {
	first, round := jumpFirst, s.roundsWithoutProof
	if from.mayBeRepeat || isUncertain {
		if s.walk == nil || round%walkAgain == 0 && bits.OnesCount(uint(round)) == 1 {
			s.walk = &walk{from, of, of.oldest}
		}
		if isOver, err := s.walkOn(ctx, s.walk); isOver || err != nil {
			return err
		}
		from, of, first = s.walk.from, s.walk.of, walkTime
	}
	if bits.OnesCount(uint(round)) != 1 && round%jumpEvery != 0 {
		return nil
	}
	return s.jumpAhead(ctx, from, of, first)
}

// walkOn leaves out no sample. isOver says that one was not refused.
func (s *session) walkOn(ctx context.Context, w *walk) (isOver bool, err error) {
	steps := 0
	errLog := s.eachSample(ctx, w.from, w.of.hash, func(at int64, probe func() *request) bool {
		if at <= w.at {
			return true
		}
		if steps++; steps > walkStepsMax || isLater(at, w.of.oldest, walkTime) {
			return false
		}
		if isOver, err = s.tryNewer(ctx, probe()); !isOver {
			w.at = at
		}
		return !isOver
	})
	return isOver, errors.Join(err, errLog)
}

// jumpAhead doubles the distance with each sample, and ends with the last one of the log. Reading the log takes long, and
// the destination may recover meanwhile. So the oldest sample is sent again just before each newer one.
func (s *session) jumpAhead(ctx context.Context, from *account, of series, first time.Duration) (err error) {
	var oldest, last *request
	distance, isOver := first.Milliseconds(), false
	jump := func(to *request) {
		var a client.Answer
		if a, err = s.try(ctx, oldest); err != nil || !isRefusedInOwnWords(a) {
			isOver = true
			return
		}
		isOver, err = s.tryNewer(ctx, to)
	}
	errLog := s.eachSample(ctx, from, of.hash, func(at int64, probe func() *request) bool {
		if oldest == nil {
			oldest = probe()
		}
		switch newer := at - of.oldest; {
		case newer >= distance:
			last, distance = nil, 2*newer
			jump(probe())
		case newer >= first.Milliseconds():
			last = probe()
		}
		return !isOver
	})
	if errLog == nil && last != nil {
		jump(last)
	}
	return errors.Join(err, errLog)
}

func isRefusedInOwnWords(a client.Answer) bool {
	return a.Outcome == client.Refused && !a.Reason.AboutTime()
}

// tryNewer sends a newer sample once. isOver is false if it is refused like the older ones.
func (s *session) tryNewer(ctx context.Context, probe *request) (isOver bool, err error) {
	group, at := probe.pieces[0].account.group, probe.counts().MaxTime
	a, err := s.try(ctx, probe)
	if err == nil && (a.Outcome == client.Delivered || a.Reason.AboutTime()) {
		s.tooOld.noteAccepted(group, at)
	}
	return err != nil || !isRefusedInOwnWords(a), err
}

// eachSample lists the times of a series' samples in the backlog, from the batch of an account on.
func (s *session) eachSample(ctx context.Context, from *account, hash uint64, yield func(at int64, probe func() *request) bool) error {
	cursor, _, _ := s.cursorAndLimit(s.State)
	d := s.newDecoder()
	return s.backlog(ctx, max(from.index-1, cursor), func(b *batch) bool {
		if b.Group != from.group {
			return true
		}
		body := d.decodeQuietly(b)
		for record, at := range samplesOf(body, hash) {
			if !yield(at, func() *request { return probeOf(b, body, record, at) }) {
				return false
			}
		}
		return true
	})
}

// samplesOf lists the record and the time of each sample of a series.
func samplesOf(body *wire.Request, hash uint64) iter.Seq2[int, int64] {
	return func(yield func(int, int64) bool) {
		for i, goesOn := 0, true; goesOn && i < len(body.Series); i++ {
			if body.WrittenHash(i) == hash {
				body.Times(i, func(at int64) { goesOn = goesOn && yield(i, at) })
			}
		}
	}
}
