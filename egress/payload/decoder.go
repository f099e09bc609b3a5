package payload

import (
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/prometheus/model/relabel"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/moved"
	"github.com/highlander-io/highlander/egress/profile"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

// grownMax is the size of the largest buffer that a decoder keeps for the next batch.
const grownMax = 32 << 20

// Filter says what a destination gets.
type Filter struct {
	Protocol wire.Protocol
	// V2RefusedFor is the tenant of a request that was refused as remote write 2.0. While it is set, the lane plans 1.0.
	V2RefusedFor atomic.Pointer[string]
	Profile      *profile.Profile // nil: nothing is known about the storage
	Relabel      []*relabel.Config
	Spans        func() moved.Spans // may be nil
	Shared       *SharedScans       // may be nil
	AgeLimit     time.Duration      // zero: none
	Clock        *backlog.Clock
	// HoldsAged makes the log keep the samples that AgeLimit drops. It is set for a replay of held samples.
	HoldsAged bool
	// IsReplay also lets series pass that only the present rules keep, because an operator has asked for these batches.
	IsReplay bool

	WithoutExemplars, WithoutHistograms, WithoutMetadata bool
	// WithoutCustomBuckets makes these histograms classic series for any storage, in both protocols.
	WithoutCustomBuckets bool

	layouts groupLayouts
	resends atomic.Uint64 // calls of ResendMetadata
}

// ProtocolFor returns the protocol in which a body of the log is planned. A 1.0 body stays 1.0; the client converts it
// if the destination refuses that.
func (f *Filter) ProtocolFor(stored wire.Protocol) wire.Protocol {
	if f.V2RefusedFor.Load() != nil {
		return wire.V1
	}
	return min(stored, f.Protocol)
}

// Allowed returns what the storage allows in the protocol that the lane plans.
func (f *Filter) Allowed() profile.Allowed {
	protocol := f.ProtocolFor(wire.V2)
	if f.Profile == nil {
		return profile.Decide(profile.Declared{Protocol: protocol}, profile.Shown{})
	}
	return f.Profile.AllowedIn(protocol)
}

// OldestAllowed returns the time of the oldest samples that may be sent.
func (f *Filter) OldestAllowed() int64 {
	if f.AgeLimit <= 0 {
		return math.MinInt64
	}
	present, _ := f.Clock.Present()
	return present - f.AgeLimit.Milliseconds()
}

// AgeReason returns the drop reason for samples older than sample_age_limit. Normally that is age_limit, and the log
// does not hold them. It is too_old, which makes the log hold them, while held samples are being replayed (HoldsAged).
func (f *Filter) AgeReason() string {
	if f.HoldsAged {
		return fsm.DroppedTooOld
	}
	return fsm.DroppedAgeLimit
}

// DropAged removes the samples older than AgeLimit from a request, and counts them as dropped.
func (f *Filter) DropAged(r *Request) {
	if f.AgeLimit > 0 {
		young := wire.Everything()
		young.From = f.OldestAllowed()
		r.reduce(func(c *wire.Counts) bool { return c.Samples() > 0 && c.MinTime < young.From }, young, f.AgeReason())
	}
}

// Decoder turns a batch into what the destination is to get: relabelled, in its protocol, and without what it must not
// get. One goroutine at a time may use it.
type Decoder struct {
	filter   *Filter
	rules    *relabeller
	former   formerRules
	metadata sentMetadata
	// isProbing is set while batches are read out of turn, which must not change the remembered layouts.
	isProbing bool
	// Damage says why Decode has dropped a part of the last batch as unsendable.
	Damage error

	body      wire.Request // the last batch
	raw       []byte       // the bytes of body
	isChanged bool         // raw is no longer what the log has
	spare     []byte
}

// NewDecoder returns a decoder for the filter.
func (f *Filter) NewDecoder() *Decoder {
	return &Decoder{filter: f, rules: newRelabeller(f.Relabel), metadata: sentMetadata{filter: f}}
}

// Body returns the decoded batch, which is valid until the next one is decoded.
func (d *Decoder) Body() *wire.Request { return &d.body }

// Contents decodes a batch for a probe. The result has no series if the batch cannot be sent, and is valid until the
// next batch is decoded.
func (d *Decoder) Contents(b *backlog.Batch) *Contents {
	c := &Contents{Piece: Piece{Account: NewAccount(b)}, body: &d.body}
	d.isProbing = true
	defer func() { d.isProbing = false }()
	if _, err := d.Decode(b); err == nil {
		c.listSeries()
		if d.filter.mayBecomeClassic(b) {
			c.layouts = d.filter.layouts.find(b.Group)
			c.classic.isConverted = c.layouts != nil // what is taken from it is measured
		}
	}
	return c
}

// cut is a kind of data that the destination does not get, and the reason for which its samples count as dropped.
type cut struct {
	wire.Selection
	reason string
}

// cutsFor lists the kinds of data that must be removed from a batch, as far as its header tells: what the configuration
// disables, and samples older than sample_age_limit. Each entry selects what is kept, and has the reason for which the
// removed samples count as dropped.
func (d *Decoder) cutsFor(b *backlog.Batch) (cuts []cut) {
	without := func(reason string, change func(*wire.Selection)) {
		cuts = append(cuts, cut{wire.Everything(), reason})
		change(&cuts[len(cuts)-1].Selection)
	}
	t, c := d.filter, &b.Counts
	withoutMetadata := t.WithoutMetadata && t.ProtocolFor(b.Protocol) == wire.V1 // as in Prometheus, 2.0 always has it
	if t.WithoutExemplars && c.Exemplars > 0 || withoutMetadata && c.Metadata > 0 || t.WithoutHistograms && c.Histograms > 0 {
		without(DroppedDisabled, func(s *wire.Selection) {
			s.WithoutExemplars, s.WithoutMetadata, s.WithoutHistograms = t.WithoutExemplars, withoutMetadata, t.WithoutHistograms
			if t.mayBecomeClassic(b) {
				s.Except = func(_ int, h wire.Layout) bool { return h.IsCustom || h.IsStale }
			}
		})
	}
	if oldest := d.filter.OldestAllowed(); c.Samples() > 0 && c.MinTime < oldest {
		without(d.filter.AgeReason(), func(s *wire.Selection) { s.From = oldest })
	}
	return cuts
}

// MustDecode reports whether a batch cannot be sent unread.
func (d *Decoder) MustDecode(b *backlog.Batch) bool {
	return d.mustChange(b) || d.filter.mayBecomeClassic(b) || d.filter.hasNeedlessMetadata(b)
}

// mustChange reports whether a batch may have to be changed before it is sent. That includes any remote write 2.0 batch
// with exemplars: they may be in a series without samples, and must then be moved to the series with the samples.
func (d *Decoder) mustChange(b *backlog.Batch) bool {
	to := d.filter.ProtocolFor(b.Protocol)
	hasRules := d.rules != nil || d.filter.spanOf(b) != nil
	return hasRules || to != b.Protocol || to == wire.V2 && b.Counts.Exemplars > 0 || len(d.cutsFor(b)) > 0
}

// Decode decodes a batch and applies the filter; Body returns the result. dropped counts the samples that were removed.
// Samples that the batch's header counts, but that are neither left nor removed for a known reason, count as invalid.
func (d *Decoder) Decode(b *backlog.Batch) (dropped Tally, err error) {
	d.freeLargeBuffers()
	d.Damage = nil
	d.isChanged = false
	if d.mustChange(b) {
		err = d.changeBody(b, &dropped)
	} else if d.raw, err = b.Decompress(d.raw); err == nil {
		err = scanBody(&d.body, d.raw, b.Protocol)
	}
	if err == nil && d.filter.hasNeedlessMetadata(b) {
		d.raw = d.metadata.removeRepeats(b, d.raw)
		d.isChanged = true
		err = scanBody(&d.body, d.raw, wire.V1)
	}
	if err == nil && d.filter.mayBecomeClassic(b) {
		err = d.prepareClassic(b, &dropped)
	}
	if err != nil {
		return Tally{}, err
	}
	found := d.body.Counts.Samples() + dropped.total()
	if found > b.Counts.Samples() {
		return Tally{}, fmt.Errorf("%d samples were found, the header says %d", found, b.Counts.Samples())
	}
	dropped.Drop(DroppedInvalid, b.Counts.Samples()-found)
	return dropped, nil
}

// changeBody decodes a batch into what the destination gets, and adds the removed samples to dropped. After filterBody,
// it converts the body to remote write 1.0 if necessary, or else moves 2.0 exemplars to their samples' series, or else
// removes invalid series (body.Bad).
func (d *Decoder) changeBody(b *backlog.Batch, dropped *Tally) error {
	if err := d.filterBody(b, dropped); err != nil {
		return err
	}
	switch to := d.filter.ProtocolFor(b.Protocol); {
	case to != b.Protocol:
		raw := d.body.AsV1(d.spare)
		if b.Counts.Metadata > 0 {
			raw = d.metadata.removeRepeats(b, raw)
		}
		d.swapBuffers(raw)
		return scanBody(&d.body, raw, to) // the conversion writes only valid series
	case to == wire.V2 && d.body.Counts.Exemplars > 0:
		return d.replaceBody(d.body.JoinExemplars(d.spare), to)
	case d.body.Bad > 0:
		_, err := d.keepOnly(wire.Everything())
		return err
	}
	return nil
}

// filterBody decodes a batch, removes the data that is disabled or too old, and applies write_relabel_configs.
func (d *Decoder) filterBody(b *backlog.Batch, dropped *Tally) (err error) {
	useRelabelled := func(raw []byte, gone uint64, err error) error {
		if err != nil {
			return err
		}
		dropped.Drop(DroppedRelabel, gone)
		return d.replaceBody(raw, b.Protocol)
	}
	cuts, span := d.cutsFor(b), d.filter.spanOf(b)
	d.former.startBatch(span)
	if d.rules != nil && len(cuts) == 0 && span == nil {
		if shared := d.filter.Shared.placeFor(b); shared != nil {
			return useRelabelled(shared.relabel(d.spare, b, d.rules))
		}
	}
	if d.raw, err = b.Decompress(d.raw); err != nil {
		return err
	}
	if err := d.replaceBody(d.raw, b.Protocol); err != nil {
		return err
	}
	for _, c := range cuts {
		gone, err := d.keepOnly(c.Selection)
		if err != nil {
			return err
		}
		dropped.Drop(c.reason, gone)
	}
	if span != nil {
		return useRelabelled(d.body.Relabel(d.spare, nil, d.relabelInSpan))
	}
	if d.rules == nil {
		return nil
	}
	return useRelabelled(d.rules.relabel(d.spare, &d.body, d.body.LabelValues))
}

// keepOnly reduces d.body to a selection, and returns how many samples it loses.
func (d *Decoder) keepOnly(sel wire.Selection) (gone uint64, err error) {
	before := d.body.Counts.Samples()
	raw, counts := d.body.Select(d.spare, sel)
	return before - counts.Samples(), d.replaceBody(raw, d.body.Protocol)
}

// replaceBody makes raw the current body, and scans it.
func (d *Decoder) replaceBody(raw []byte, p wire.Protocol) error {
	d.swapBuffers(raw)
	return d.body.Scan(raw, p, wire.Labels{})
}

// swapBuffers makes raw the bytes of the current body. raw may have been written into d.spare. The two buffers then
// swap roles, so that the next change can read one and write the other without allocating.
func (d *Decoder) swapBuffers(raw []byte) {
	if len(raw) == 0 || len(d.raw) == 0 || &raw[0] != &d.raw[0] {
		d.raw, d.spare = raw, d.raw
	}
	d.isChanged, d.body.MaxStored = true, wire.Unbounded
}

// Compress returns the decoded batch as it is sent. It reuses the body from the log if that is unchanged and already
// compressed with Snappy.
func (d *Decoder) Compress(b *backlog.Batch) wire.Part {
	if !d.isChanged && !b.IsZstd() {
		return wire.Part{Body: slices.Clone(b.Body), Counts: d.body.Counts}
	}
	d.spare = wire.Compress(d.spare, d.raw)
	return wire.Part{Body: slices.Clone(d.spare), Counts: d.body.Counts}
}

// Hashes returns the hashes of the decoded batch's series. The list is never nil, because nil means that the series of
// a piece are not known.
func (d *Decoder) Hashes() []uint64 {
	list := make([]uint64, len(d.body.Series))
	for i := range list {
		list[i] = d.body.WrittenHash(i)
	}
	return list
}

// freeLargeBuffers releases buffers that have grown beyond grownMax, so that one huge batch does not pin their memory.
func (d *Decoder) freeLargeBuffers() {
	if cap(d.raw)+cap(d.spare) > grownMax {
		d.raw, d.spare = nil, nil
	}
	d.body.FreeLargeBuffers(grownMax)
}

// HashesOf lists the series of a Snappy body.
func (d *Decoder) HashesOf(body []byte, p wire.Protocol) (list []uint64, err error) {
	d.raw, err = wire.Decompress(d.raw, body, decodedMax)
	if err == nil {
		err = scanBody(&d.body, d.raw, p)
	}
	if err != nil {
		return nil, err
	}
	return d.Hashes(), nil
}

// Scan decodes and checks a Snappy body.
func Scan(body []byte, p wire.Protocol) (scanned *wire.Request, raw []byte, err error) {
	if raw, err = wire.Decompress(nil, body, decodedMax); err != nil {
		return nil, nil, err
	}
	scanned = &wire.Request{MaxStored: wire.Unbounded}
	return scanned, raw, scanned.Scan(raw, p, wire.Labels{})
}
