package cursor

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

// The rate limit for the dead letters of one delivery, in bytes.
const lettersPerSecond, lettersBurst = 256 << 10, 4 << 20

// storeLetters commits the dead letters of the next cursor command, one for each source, job and status, and returns
// the number of their samples. Samples that exceed the rate limit or the room in the log are counted as dropped.
func (c *Committer) storeLetters(ctx context.Context) (stored uint64, err error) {
	type key struct {
		group       fsm.GroupID
		source, job string
		protocol    wire.Protocol
		status      int
	}
	var keys []key
	same, all := map[key][]payload.Letter{}, uint64(0)
	for _, l := range c.letters {
		k := key{l.Account.Group, l.Account.Source, l.Job, l.Protocol, l.Answer.Status}
		if same[k] == nil {
			keys = append(keys, k)
		}
		same[k] = append(same[k], l)
		all += l.Counts.Samples()
	}
	letters := c.letters
	c.letters = nil
	for _, k := range keys {
		if c.raft.HasLittleRoom() || c.letterRate.TokensAt(c.raft.Now()) <= 0 { // refused samples must not fill the log
			break
		}
		list := same[k]
		for _, part := range joinLetters(list) {
			if err := c.storeLetter(ctx, list[0], list[len(list)-1].Account.Index, part); err != nil {
				return 0, err
			}
			stored += part.Counts.Samples()
		}
	}
	if stored < all {
		c.tally.Drop(payload.DroppedRefused, all-stored)
		c.raft.Drops.Record(payload.DroppedRefused, letters[len(letters)-1].Answer)
	}
	return stored, nil
}

// joinLetters merges letters into bodies that each fit into a log entry. It returns nil if a single series is too large
// for an entry, which only write_relabel_configs can cause.
func joinLetters(list []payload.Letter) []wire.Part {
	all := payload.Request{Protocol: list[0].Protocol}
	for _, l := range list {
		all.Pieces = append(all.Pieces, l.Piece)
	}
	body, err := all.Body()
	if err != nil {
		return nil
	}
	scanned, _, err := payload.Scan(body, all.Protocol)
	if err != nil {
		return nil
	}
	parts, _ := scanned.Parts(nil, false, wire.DefaultMaxStored)
	return parts
}

// storeLetter commits part as a dead letter, with the source and response of first. If the dead letters would exceed
// their size limit, it first drops the oldest ones, and frees an extra eighth of the limit for the next letters.
func (c *Committer) storeLetter(ctx context.Context, first payload.Letter, index uint64, part wire.Part) error {
	if part.Counts.Samples() == 0 {
		return nil
	}
	r, size := c.raft, int64(len(part.Body)+fsm.LetterOverhead)
	c.letterRate.ReserveN(r.Now(), int(size))
	if r.State.DeadLetterBytes()+size > r.DeadLetterMaxBytes {
		keep := max(r.DeadLetterMaxBytes-r.DeadLetterMaxBytes/8-size, 0)
		if err := r.Commit(ctx, &fsm.DeadLetterOp{Op: fsm.OpTrim, Bytes: keep, Time: r.Now().UnixMilli()}); err != nil {
			return fmt.Errorf("make room for dead letters: %w", err)
		}
	}
	err := r.Commit(ctx, &fsm.DeadLetter{
		ID: c.letterID(index, part.Body), Destination: c.lane.Destination, Group: first.Account.Group,
		Source: first.Account.Source, Index: index, Protocol: first.Protocol, Samples: part.Counts.Samples(),
		Status: first.Answer.Status, Answer: first.Answer.Text, Time: r.Now().UnixMilli(), Body: part.Body,
	})
	if err != nil {
		return fmt.Errorf("store dead letter of entry %d: %w", index, err)
	}
	return nil
}

// letterID returns the id of a dead letter. Two leaders that store the same refused samples give them the same id. A
// replay has ids of its own, because the same samples may be a dead letter already, and are counted again.
func (c *Committer) letterID(index uint64, body []byte) string {
	scope := []byte(c.lane.Destination)
	if c.lane.Purpose == fsm.OfReplay {
		scope = fmt.Appendf(scope, "\x00%d", c.lane.Replay(c.raft.State).Index)
	}
	sum := sha256.Sum256(append(binary.BigEndian.AppendUint64(append(scope, 0), index), body...))
	return hex.EncodeToString(sum[:12])
}

// DiscardUncounted removes the dead letters that an earlier session stored, but whose batches no cursor has passed.
// Those batches are sent again or dropped, and their samples are counted then. at is the lane's cursor.
func (r Raft) DiscardUncounted(ctx context.Context, lane backlog.Lane, at uint64) error {
	_, end, _ := lane.Position(r.State)
	isUncounted := func(l *fsm.StoredLetter) bool {
		switch lane.Purpose {
		case fsm.OfReplay:
			return l.AheadOfReplay
		case fsm.OfOvertaken:
			return at < l.Index && l.Index <= end
		default:
			return at < l.Index && r.Handles(lane, l.Group)
		}
	}
	for _, l := range r.State.DeadLetters() {
		if l.Destination != lane.Destination || !isUncounted(&l) {
			continue
		}
		if err := r.ChangeLetter(ctx, &fsm.DeadLetterOp{Op: fsm.OpDiscard, ID: l.ID}); err != nil {
			return fmt.Errorf("discard dead letter %s: %w", l.ID, err)
		}
	}
	return nil
}

// Handles reports whether a lane is the one that sends the dead letters of a group again. That is the lane that
// delivers the group's new batches: the isolated lane of the group or its tenant if there is one, and otherwise the
// common lane.
func (r Raft) Handles(lane backlog.Lane, id fsm.GroupID) bool {
	dest, exists := r.State.Destination(lane.Destination)
	return exists && dest.LaneOf(id) == lane.Lane
}
