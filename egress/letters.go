package egress

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"strings"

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

// letter has refused samples of one job before they are stored.
type letter struct {
	piece
	protocol wire.Protocol
	job      string
	answer   client.Answer
}

// addLetters notes that all samples of a piece, whose series are sorted by job, become dead letters.
func (a *account) addLetters(protocol wire.Protocol, c *contents, answer client.Answer) {
	for _, list := range c.jobs() {
		l := letter{c.takeSeries(list, false), protocol, strings.Clone(list[0].job), answer}
		a.mu.Lock()
		a.letters = append(a.letters, l)
		a.mu.Unlock()
	}
}

// storeLetters commits the letters of the next cursor command, one for each source, job and status, and counts their
// samples in that command.
func (c *committer) storeLetters(ctx context.Context) error {
	type key struct {
		group       fsm.GroupID
		source, job string
		protocol    wire.Protocol
		status      int
	}
	var keys []key
	same := map[key][]letter{}
	for _, l := range c.letters {
		k := key{l.account.group, l.account.source, l.job, l.protocol, l.answer.Status}
		if same[k] == nil {
			keys = append(keys, k)
		}
		same[k] = append(same[k], l)
	}
	c.letters = nil
	for _, k := range keys {
		if err := c.storeLetter(ctx, same[k]); err != nil {
			return err
		}
	}
	return nil
}

// storeLetter joins letters and commits them, with the first one's answer. What finds no room is dropped and counted.
func (c *committer) storeLetter(ctx context.Context, list []letter) error {
	first, last, all := list[0], list[len(list)-1].account, newRequest("", list[0].protocol)
	for _, l := range list {
		all.pieces = append(all.pieces, l.piece)
	}
	left := all.samples()
	var parts []wire.Part
	if !c.HasLittleRoom() && c.letterRate.TokensAt(c.Now()) > 0 { // refused samples must not fill the log
		parts = cutIntoEntries(all)
	}
	for _, part := range parts {
		if part.Counts.Samples() == 0 {
			continue
		}
		size := len(part.Body) + fsm.LetterOverhead
		c.letterRate.ReserveN(c.Now(), size)
		if err := c.makeRoomForLetter(ctx, int64(size)); err != nil {
			return fmt.Errorf("make room for dead letters: %w", err)
		}
		err := c.proposeUntilCommitted(ctx, &fsm.DeadLetter{
			ID:          letterID(c.letterScope(c.State), last.index, part.Body),
			Destination: c.destination, Group: last.group, Source: last.source,
			Index: last.index, Protocol: first.protocol, Samples: part.Counts.Samples(), Status: first.answer.Status, Answer: first.answer.Text,
			Time: c.Now().UnixMilli(), Body: part.Body,
		})
		if err != nil {
			return fmt.Errorf("store dead letter of entry %d: %w", last.index, err)
		}
		c.command.DeadLetter, left = c.command.DeadLetter+part.Counts.Samples(), left-part.Counts.Samples()
	}
	c.command.dropSamples(DroppedRefused, left)
	return nil
}

// cutIntoEntries returns the samples of a request in bodies that fit an entry of the log. It returns none if a series is
// too large for that: only write_relabel_configs can make one.
func cutIntoEntries(r *request) []wire.Part {
	body, err := r.body()
	if err != nil {
		return nil
	}
	raw, err := wire.Decompress(nil, body, decodedMax)
	scanned := wire.Request{MaxStored: wire.Unbounded}
	if err != nil || scanned.Scan(raw, r.protocol, wire.Labels{}) != nil {
		return nil
	}
	parts, _ := scanned.Parts(nil, false, wire.DefaultMaxStored)
	return parts
}

// makeRoomForLetter drops the oldest dead letters if there is no room for a new one. It drops more than necessary, so that the next letters
// find room as well.
func (c *committer) makeRoomForLetter(ctx context.Context, size int64) error {
	if c.State.DeadLetterBytes()+size <= c.DeadLetterMaxBytes {
		return nil
	}
	return c.proposeUntilCommitted(ctx, &fsm.DeadLetterOp{Op: fsm.OpTrim, Bytes: max(c.DeadLetterMaxBytes-c.DeadLetterMaxBytes/8-size, 0), Time: c.Now().UnixMilli()})
}

// discardUncommittedLetters removes the dead letters that an earlier session stored, but whose batches no cursor has passed. Those batches
// are sent again or dropped, and their samples are counted then.
func (d *delivery) discardUncommittedLetters(ctx context.Context, cursor uint64) error {
	for _, l := range d.State.DeadLetters() {
		isOwn := l.AheadOfReplay && d.isReplay() || l.Index > cursor && d.handlesGroup(l.Group)
		if l.Destination != d.destination || !isOwn {
			continue
		}
		err := d.proposeUntilCommitted(ctx, &fsm.DeadLetterOp{Op: fsm.OpDiscard, ID: l.ID, Time: d.Now().UnixMilli()})
		if err != nil && !isDeclinedCommand(err) {
			return fmt.Errorf("discard dead letter %s: %w", l.ID, err)
		}
	}
	return nil
}

// handlesGroup says whether this delivery stores and sends the dead letters of a group. Each group belongs to one delivery.
func (d *delivery) handlesGroup(id fsm.GroupID) bool {
	dest, _ := d.State.Destination(d.destination)
	lane, apart := dest.LaneOf(id)
	return apart == d.apart && (!apart || lane == d.tenant)
}

// letterID returns the id of a dead letter. Two leaders that store the same refused samples give them the same id.
func letterID(destination string, index uint64, body []byte) string {
	h := sha256.New()
	_, _ = h.Write([]byte(destination))
	_, _ = h.Write(binary.BigEndian.AppendUint64([]byte{0}, index))
	_, _ = h.Write(body)
	return hex.EncodeToString(h.Sum(nil)[:12])
}

// retryDeadLetters sends the dead letters that an operator wants to retry, beside the backlog, until ctx ends. The cursor
// does not move, because their batches are behind it.
func (s *session) retryDeadLetters(ctx context.Context) error {
	for pause, failures := checkInterval, 0; sleep(ctx, pause) == nil; {
		pause = checkInterval
		for _, l := range s.State.DeadLettersToRetry(s.destination) {
			if !s.handlesGroup(l.Group) {
				continue
			}
			answer, err := s.sendDeadLetter(ctx, &l)
			if err != nil {
				return err
			}
			if isFailure(answer) && answer.Outcome != client.NotAllowed {
				failures++
				pause = max(pause, answer.RetryAfter, backoff(failures, s.target.Queue.MinBackoff, s.target.Queue.MaxBackoff))
				break
			}
			op := &fsm.DeadLetterOp{Op: fsm.OpDelivered, ID: l.ID, Time: s.Now().UnixMilli()}
			if failures = 0; answer.Outcome != client.Delivered || answer.Confirmed && answer.Written < l.Samples {
				op.Op, op.Status, op.Answer = fsm.OpRefused, answer.Status, answer.Text
			}
			if err := s.proposeUntilCommitted(s.sendCtx, op); err != nil && !isDeclinedCommand(err) {
				return fmt.Errorf("send dead letter %s: %w", l.ID, err)
			}
		}
	}
	return context.Cause(ctx)
}

// sendDeadLetter sends a dead letter once. sample_age_limit does not apply to it.
func (s *session) sendDeadLetter(ctx context.Context, l *fsm.DeadLetter) (client.Answer, error) {
	p := piece{Part: wire.Part{Body: l.Body}, account: &account{group: l.Group, index: l.Index}}
	p.Counts.Floats, p.Counts.MinTime, p.Counts.MaxTime = uint32(l.Samples), math.MaxInt64, math.MaxInt64
	r := newRequest(l.Group.Tenant, min(l.Protocol, s.protocol()), p)
	if r.isProbe = true; r.protocol != l.Protocol {
		var err error
		if r.pieces[0].Body, err = convertToV1(l.Body); err != nil {
			return client.Answer{Outcome: client.Refused, Text: "cannot be sent: " + err.Error()}, nil
		}
	}
	return s.try(ctx, r)
}

func convertToV1(body []byte) ([]byte, error) {
	raw, err := wire.Decompress(nil, body, decodedMax)
	if err != nil {
		return nil, err
	}
	scanned, plain := wire.Request{MaxStored: wire.Unbounded}, wire.Everything()
	if err := scanned.Scan(raw, wire.V2, wire.Labels{}); err != nil {
		return nil, err
	}
	plain.WithoutCustomBuckets = true
	if _, counts := scanned.Select(nil, plain); counts.Samples() < scanned.Counts.Samples() {
		return nil, errors.New("histograms with custom buckets need remote write 2.0")
	}
	if raw, err = wire.ToV1(nil, raw); err != nil {
		return nil, err
	}
	return wire.Compress(nil, raw), nil
}
