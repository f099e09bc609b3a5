package payload

import (
	"strings"
	"sync"
	"time"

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

// Account records the outcomes of the samples of one batch, or of one group in a regrouped range.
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

// answeredPiece is a piece of which the destination has accepted samples, or has refused some as out of order. It is
// kept undecoded until the cursor passes it, because its series hardly ever matter.
type answeredPiece struct {
	part         wire.Part
	protocol     wire.Protocol
	delivered    uint64
	isOutOfOrder bool
}

// keepAnswered remembers a piece that was delivered at least in part, or refused as out of order, and ignores any
// other. delivered counts its stored samples, and reason is why the rest were dropped. AnsweredSeries later lists the
// series of these pieces, which show whether such refusals were harmless repeats or a real loss.
func (a *Account) keepAnswered(p Piece, protocol wire.Protocol, delivered uint64, reason string) {
	if a.Backlog.Samples == 0 { // a probe
		return
	}
	isOutOfOrder := reason == string(client.OutOfOrder) && delivered < p.Counts.Samples()
	if delivered == 0 && !isOutOfOrder {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.answered = append(a.answered, answeredPiece{p.Part, protocol, delivered, isOutOfOrder})
}

// AnsweredSeries decodes what was sent, and returns the hashes of the series that were refused as out of order, and of
// those that were accepted. A series may be in both lists. All samples must have their outcomes.
func (a *Account) AnsweredSeries() (refused, accepted []uint64) {
	for _, p := range a.answered {
		c, err := Piece{Part: p.part}.Decode(p.protocol)
		if err != nil {
			continue
		}
		// A storage may say how many samples it has written, but not which. Of a repeat it writes one for each series.
		isAccepted := 2*p.delivered >= uint64(len(c.Series))
		for _, s := range c.Series {
			if p.isOutOfOrder {
				refused = append(refused, s.Hash)
			}
			if isAccepted {
				accepted = append(accepted, s.Hash)
			}
		}
	}
	return refused, accepted
}

// batchSpanMax is longer than the scrapes in one request of a source can span. Older samples in a batch have timestamps
// set by their exporter.
const batchSpanMax = 3 * time.Hour

// lossReasons are the reasons of drops that leave a period missing, if they hit a whole batch.
var lossReasons = [...]string{fsm.DroppedTooOld, fsm.DroppedAgeLimit, string(client.OutOfOrder), DroppedUnsendable}

// PeriodOf returns the time range of a batch's samples, without implausible timestamps: it ends at most fsm.FutureMax
// after the batch was accepted, and is at most batchSpanMax long.
func PeriodOf(b *backlog.Batch) fsm.Period {
	to := max(1, min(b.Counts.MaxTime, b.Time+fsm.FutureMax.Milliseconds()))
	return fsm.Period{From: min(max(1, b.Counts.MinTime, to-batchSpanMax.Milliseconds()), to), To: to}
}

// Join merges the account of the group's next batch into a, when both are regrouped together. It does not merge the
// tallies.
func (a *Account) Join(next *Account) {
	a.Index = next.Index
	a.Source = next.Source
	a.Backlog = a.Backlog.Plus(next.Backlog)
	switch {
	case next.Period == fsm.Period{}:
	case a.Period == fsm.Period{}:
		a.Period = next.Period
		a.firstNewest = next.firstNewest
	default:
		a.Period = fsm.Period{From: min(a.Period.From, next.Period.From), To: max(a.Period.To, next.Period.To)}
	}
}

// BeginsBefore reports whether all samples of the account's first batch are older than ms. The oldest sample alone
// would not show that, because an exporter may set old timestamps.
func (a *Account) BeginsBefore(ms int64) bool { return a.firstNewest < ms }

// recordCut records that the samples before a time are dropped. Lost uses that to report only the beginning of the
// account's period as missing.
func (a *Account) recordCut(before int64, samples uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.cutBefore = max(a.cutBefore, before)
	if before > a.Period.From {
		a.cutSamples += samples
	}
}

// Lost returns the period for which the account's samples did not reach the destination, and the most frequent drop
// reason. Normally that is the account's whole period, and cause is empty unless more samples were lost than delivered.
// If only the samples before some time were dropped (cutBefore), the period ends at that time, provided that they were
// the majority or included the whole first batch (up to firstNewest). All samples must already have an outcome.
func (a *Account) Lost() (p fsm.Period, cause string) {
	var most, all uint64
	for _, reason := range lossReasons {
		n := a.Tally.Dropped[reason]
		all += n
		if n > most {
			most, cause = n, reason
		}
	}
	p = a.Period
	isMost := all > a.Tally.Delivered
	resumesAtCut := a.Tally.Delivered > 0 && a.Tally.Delivered+a.cutSamples >= all // most of the rest was delivered
	if resumesAtCut && a.cutBefore > p.From && (isMost || a.cutBefore > a.firstNewest) {
		p.To = min(p.To, a.cutBefore-1)
	} else if !isMost {
		cause = ""
	}
	return p, cause
}

// LostOfLate returns the period for which a late batch's samples did not reach the destination, and the main reason.
// cause is empty if at most some series are missing. Late batches never become dead letters, so a refusal for any
// reason leaves their period missing, and is reported as too old. The log holds such samples like those that are too
// old, and a replay closes their gap in the same way.
func (a *Account) LostOfLate() (p fsm.Period, cause string) {
	refused := a.Tally.Dropped[DroppedRefused]
	if refused > 0 && refused+a.Tally.Dropped[fsm.DroppedTooOld] > a.Tally.Delivered {
		return a.Period, fsm.DroppedTooOld
	}
	return a.Lost()
}
