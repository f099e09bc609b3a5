package payload

import (
	"strings"
	"sync"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

// Reasons for which samples are dropped. Package egress explains them.
const (
	DroppedRelabel     = "relabel"
	DroppedRefused     = "refused"
	DroppedUnconfirmed = "unconfirmed"
	DroppedDisabled    = "disabled"
	DroppedInvalid     = "invalid"
	DroppedUnsendable  = "unsendable"
)

// Tally counts what has become of samples.
type Tally struct {
	Delivered uint64
	Dropped   map[string]uint64 // by reason
}

// Drop counts samples as dropped.
func (t *Tally) Drop(reason string, samples uint64) {
	if samples == 0 {
		return
	}
	if t.Dropped == nil {
		t.Dropped = map[string]uint64{}
	}
	t.Dropped[reason] += samples
}

// Add adds another tally.
func (t *Tally) Add(o Tally) {
	t.Delivered += o.Delivered
	for reason, n := range o.Dropped {
		t.Drop(reason, n)
	}
}

// total returns the number of samples that were delivered or dropped.
func (t *Tally) total() uint64 {
	n := t.Delivered
	for _, dropped := range t.Dropped {
		n += dropped
	}
	return n
}

// Account records the outcomes of the samples of one batch, or of one group in a regrouped window.
type Account struct {
	Group       fsm.GroupID
	Source      string
	Index       uint64 // of its last batch
	Backlog     fsm.Backlog
	MayBeRepeat bool // an earlier leader may have delivered it
	IsLate      bool // its batches are late ones

	Period      fsm.Period // of its samples; zero without any
	Proposed    int64      // when its first batch came into the log
	firstNewest int64      // time of the newest sample of that batch

	// LeftTo is the isolated lane that has to deliver the samples, even if some are already delivered. Package cursor
	// sets it.
	LeftTo backlog.Lane

	mu         sync.Mutex // guards the fields below while requests with its samples are under way
	Tally      Tally
	Letters    []Letter // refused samples, which become dead letters and are not in Tally
	Damage     error    // why samples were dropped as unsendable
	cutBefore  int64    // its samples before this time were dropped
	cutSamples uint64   // how many samples those were
	answered   []answeredPiece
}

// Letter holds refused samples of one job until they are stored as a dead letter.
type Letter struct {
	Piece
	Protocol wire.Protocol
	Job      string
	Answer   client.Answer
}

// NewAccount returns the account of a batch.
func NewAccount(b *backlog.Batch) *Account {
	a := &Account{Group: b.Group, Source: b.Source, Index: b.Index, Backlog: b.Backlog(), Proposed: b.Time, IsLate: b.Late != nil}
	if b.Counts.Samples() > 0 {
		a.Period = PeriodOf(b)
		a.firstNewest = a.Period.To
	}
	return a
}

// IsLeft reports whether the account is left to an isolated lane.
func (a *Account) IsLeft() bool { return a.LeftTo.IsIsolated() }

// Outcomes returns how many of the account's samples have an outcome. The cursor may pass the account only if that
// equals the number of its samples.
func (a *Account) Outcomes() uint64 {
	n := a.Tally.total()
	for i := range a.Letters {
		n += a.Letters[i].Counts.Samples()
	}
	return n
}

// count records the outcome of some of the account's samples: delivered ones, and ones that were dropped for reason.
func (a *Account) count(delivered, dropped uint64, reason string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.Tally.Delivered += delivered
	a.Tally.Drop(reason, dropped)
}

// DropUnsendable drops samples that cannot be decoded or converted: another attempt would fail as well.
func (a *Account) DropUnsendable(samples uint64, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.Damage = err
	a.Tally.Drop(DroppedUnsendable, samples)
}

// MakeLetters marks all samples of the piece as refused with answer. It adds them to the piece's account as pending
// dead letters, one for each job, which are stored before the cursor passes the account.
func (c *Contents) MakeLetters(answer client.Answer) {
	for _, list := range c.Jobs() {
		l := Letter{c.takeSeries(list, false), c.body.Protocol, strings.Clone(list[0].Job), answer}
		c.Account.mu.Lock()
		c.Account.Letters = append(c.Account.Letters, l)
		c.Account.mu.Unlock()
	}
}
