package egress

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
)

const (
	// lettersPerSecond is how many bytes of dead letters a delivery may write in the long run. lettersBurst is how many it may write at
	// once.
	lettersPerSecond = 256 << 10
	lettersBurst     = 4 << 20
)

// letter is a dead letter before it is stored: the refused samples of one source and job. Its records are numbers in request.records.
type letter struct {
	request *request
	from    *batch // the newest batch with samples in this letter
	answer  client.Answer
	records []int32
}

// makeLetters makes one dead letter for each source and job with refused samples. The letter has the destination's first answer.
func (tp *tenantPart) makeLetters() (list []*letter) {
	type key struct {
		request *request
		job     int32
		source  string
		status  int
	}
	known := map[key]*letter{}
	for _, p := range tp.refused {
		for _, i := range p.Records {
			record := p.request.records[i]
			from := p.request.batches[record.Batch].batch
			k := key{p.request, record.Job, from.Source, p.Answer.Status}
			l := known[k]
			if l == nil {
				l = &letter{request: p.request, from: from, answer: p.Answer}
				known[k], list = l, append(list, l)
			}
			l.records = append(l.records, i)
			if from.index > l.from.index {
				l.from = from
			}
		}
	}
	return list
}

// storeLetter commits a dead letter. It returns when the letter is in the log: only then may the cursor pass its batches.
func (s *session) storeLetter(l *letter) error {
	slices.Sort(l.records)
	tally, samples := &l.request.tenant.tally, l.request.countSamples(l.records)
	if s.HasLittleRoom() || !s.mayWriteDeadLetter() {
		tally.dropSamples(DroppedRefused, samples)
		return nil
	}
	parts, err := l.request.decoded.Parts(l.records, false, wire.DefaultMaxStored)
	if errors.Is(err, wire.ErrUncuttable) { // a series too large for one entry: only write_relabel_configs can make one
		tally.dropSamples(DroppedRefused, samples)
		return nil
	}
	if err != nil {
		return err
	}
	for _, part := range parts {
		if part.Counts.Samples() == 0 {
			continue
		}
		size := len(part.Body) + fsm.LetterOverhead
		s.letters.ReserveN(s.Now(), size)
		if err := s.makeRoomForLetter(int64(size)); err != nil {
			return fmt.Errorf("make room for dead letters: %w", err)
		}
		err := s.proposeUntilCommitted(s.sendCtx, &fsm.DeadLetter{
			ID: letterID(s.destination, l.from.index, part.Body), Destination: s.destination, Group: l.from.Group, Source: l.from.Source,
			Index: l.from.index, Protocol: l.request.protocol, Samples: part.Counts.Samples(), Status: l.answer.Status, Answer: l.answer.Text,
			Time: s.Now().UnixMilli(), Body: part.Body,
		})
		if err != nil {
			return fmt.Errorf("store dead letter of entry %d: %w", l.from.index, err)
		}
		tally.DeadLetter += part.Counts.Samples()
	}
	return nil
}

// mayWriteDeadLetter says whether a dead letter may be written now. Its rate limit keeps refused samples from filling the log.
func (s *session) mayWriteDeadLetter() bool { return s.letters.TokensAt(s.Now()) > 0 }

// makeRoomForLetter drops the oldest dead letters if there is no room for a new one. It drops more than necessary, so that the next letters
// find room as well.
func (s *session) makeRoomForLetter(size int64) error {
	if s.State.DeadLetterBytes()+size <= s.DeadLetterMaxBytes {
		return nil
	}
	return s.proposeUntilCommitted(s.sendCtx, &fsm.DeadLetterOp{Op: fsm.OpTrim, Bytes: max(s.DeadLetterMaxBytes-s.DeadLetterMaxBytes/8-size, 0), Time: s.Now().UnixMilli()})
}

// discardUncommittedLetters removes the dead letters that an earlier session stored, but whose batches no cursor has passed. Those batches
// are sent again or dropped, and their samples are counted then.
func (d *delivery) discardUncommittedLetters(ctx context.Context, cursor uint64) error {
	for _, l := range d.State.DeadLetters() {
		if l.Destination != d.destination || l.Index <= cursor || !d.handlesTenant(l.Group.Tenant) {
			continue
		}
		err := d.proposeUntilCommitted(ctx, &fsm.DeadLetterOp{Op: fsm.OpDiscard, ID: l.ID, Time: d.Now().UnixMilli()})
		if err != nil && !isDeclinedCommand(err) {
			return fmt.Errorf("discard dead letter %s: %w", l.ID, err)
		}
	}
	return nil
}

// handlesTenant says whether this delivery stores and sends the dead letters of a tenant. Each tenant belongs to one delivery.
func (d *delivery) handlesTenant(tenant string) bool {
	return d.hasCursor(tenant) == d.apart && (!d.apart || tenant == d.tenant)
}

// letterID returns the id of a dead letter. Two leaders that store the same refused samples give them the same id.
func letterID(destination string, index uint64, body []byte) string {
	h := sha256.New()
	_, _ = h.Write([]byte(destination))
	_, _ = h.Write(binary.BigEndian.AppendUint64([]byte{0}, index))
	_, _ = h.Write(body)
	return hex.EncodeToString(h.Sum(nil)[:12])
}

// sendDeadLetters sends the dead letters that an operator wants to retry. The cursor does not move, because their batches are behind it.
func (s *session) sendDeadLetters(ctx context.Context) error {
	if time.Now().Before(s.retryLettersAt) {
		return nil
	}
	for _, d := range s.State.DeadLettersToRetry(s.destination) {
		if !s.handlesTenant(d.Group.Tenant) {
			continue
		}
		r := &request{
			tenant: &tenantPart{name: d.Group.Tenant}, protocol: min(d.Protocol, s.protocol()), body: d.Body, samples: d.Samples,
			letter: d.ID,
		}
		answer := client.Answer{Outcome: client.Refused}
		var err error
		if r.protocol != d.Protocol {
			r.body, err = convertToV1(d.Body)
		}
		if err != nil {
			answer.Text = "cannot be sent: " + err.Error()
		} else if answer, err = s.sendRequest(ctx, r); err != nil {
			return err
		}
		if answer.Outcome == client.Limited {
			s.retryLettersAt = time.Now().Add(max(answer.RetryAfter, s.target.Queue.MaxBackoff))
			return nil
		}
		op := &fsm.DeadLetterOp{Op: fsm.OpDelivered, ID: d.ID, Time: s.Now().UnixMilli()}
		if answer.Outcome != client.Delivered || answer.Confirmed && answer.Written < d.Samples {
			op.Op, op.Status, op.Answer = fsm.OpRefused, answer.Status, answer.Text
		} else {
			s.refused.retrySoon()
		}
		if err := s.proposeUntilCommitted(s.sendCtx, op); err != nil && !isDeclinedCommand(err) {
			return fmt.Errorf("send dead letter %s: %w", d.ID, err)
		}
	}
	return nil
}

func convertToV1(body []byte) ([]byte, error) {
	raw, err := wire.Decompress(nil, body, decodedMax)
	if err != nil {
		return nil, err
	}
	if raw, err = wire.ToV1(nil, raw); err != nil {
		return nil, err
	}
	return wire.Compress(nil, raw), nil
}
