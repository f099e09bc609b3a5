package egress

import (
	"fmt"
	"slices"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
)

// grownMax is the size of the largest buffer that a decoder keeps for the next batch.
const grownMax = 32 << 20

// decoder turns a batch into what the destination is to get: relabelled, in its protocol, and without what it must not
// get. One goroutine at a time may use it.
type decoder struct {
	*delivery
	rules *relabeller

	body      wire.Request // the last batch
	raw       []byte       // the bytes of body
	isChanged bool         // raw is no longer what the log has
	spare     []byte
}

func (d *delivery) newDecoder() *decoder {
	return &decoder{delivery: d, rules: newRelabeller(d.target.Relabel)}
}

// protocolFor returns the protocol in which a batch is sent.
func (d *delivery) protocolFor(b *batch) wire.Protocol { return min(b.Protocol, d.protocol()) }

// cut is a kind of data that the destination does not get, and the reason for which its samples count as dropped.
type cut struct {
	wire.Selection
	reason string
}

// cutsFor lists what must be taken out of a batch, as far as its header tells.
func (d *decoder) cutsFor(b *batch) (cuts []cut) {
	without := func(reason string, change func(*wire.Selection)) {
		cuts = append(cuts, cut{wire.Everything(), reason})
		change(&cuts[len(cuts)-1].Selection)
	}
	t, c := d.target, &b.Counts
	if t.WithoutExemplars && c.Exemplars > 0 || t.WithoutMetadata && c.Metadata > 0 || t.WithoutHistograms && c.Histograms > 0 {
		without(DroppedDisabled, func(s *wire.Selection) {
			s.WithoutExemplars, s.WithoutMetadata, s.WithoutHistograms = t.WithoutExemplars, t.WithoutMetadata, t.WithoutHistograms
		})
	}
	if c.Histograms > 0 && d.protocolFor(b) != b.Protocol { // receivers of 1.0 store them without their buckets' bounds
		without(DroppedCustomBuckets, func(s *wire.Selection) { s.WithoutCustomBuckets = true })
	}
	if oldest := d.oldestAllowedTime(); c.Samples() > 0 && c.MinTime < oldest {
		without(d.ageLimitReason(), func(s *wire.Selection) { s.From = oldest })
	}
	return cuts
}

// mustDecode says whether a batch may have to be changed. In remote write 2.0, exemplars may be in a series without
// samples: they are joined with the series that has the samples.
func (d *decoder) mustDecode(b *batch) bool {
	to := d.protocolFor(b)
	return d.rules != nil || to != b.Protocol || to == wire.V2 && b.Counts.Exemplars > 0 || len(d.cutsFor(b)) > 0
}

// decode reads a batch into d.body. It returns the counts of the samples that it has taken out.
func (d *decoder) decode(b *batch) (dropped tally, err error) {
	d.freeLargeBuffers()
	if d.raw, err = b.Decompress(d.raw); err != nil {
		return dropped, err
	}
	if d.isChanged = false; !d.mustDecode(b) {
		err = scanBody(&d.body, d.raw, b.Protocol)
	} else if err = d.replaceBody(d.raw, b.Protocol); err == nil {
		err = d.changeBody(b, &dropped)
	}
	if err != nil {
		return tally{}, err
	}
	found := d.body.Counts.Samples() + dropped.countOutcomes()
	if found > b.Counts.Samples() {
		return tally{}, fmt.Errorf("%d samples were found, the header says %d", found, b.Counts.Samples())
	}
	dropped.dropSamples(DroppedInvalid, b.Counts.Samples()-found)
	return dropped, nil
}

// decodeQuietly returns the decoded batch for a probe. It has no series if the batch cannot be sent.
func (d *decoder) decodeQuietly(b *batch) *wire.Request {
	if _, err := d.decode(b); err != nil {
		d.body.Reset()
	}
	return &d.body
}

func (d *decoder) changeBody(b *batch, dropped *tally) error {
	for _, c := range d.cutsFor(b) {
		gone, err := d.keepOnly(c.Selection)
		if err != nil {
			return err
		}
		dropped.dropSamples(c.reason, gone)
	}
	if d.rules != nil {
		raw, gone, err := d.body.Relabel(d.spare, d.rules.applyRules)
		if err == nil {
			err = d.replaceBody(raw, b.Protocol)
		}
		if err != nil {
			return err
		}
		dropped.dropSamples(DroppedRelabel, gone)
	}
	switch to := d.protocolFor(b); {
	case to != b.Protocol:
		raw, err := wire.ToV1(d.spare, d.raw)
		if err != nil {
			return err
		}
		return d.replaceBody(raw, to)
	case to == wire.V2 && d.body.Counts.Exemplars > 0:
		return d.replaceBody(d.body.JoinExemplars(d.spare), to)
	case d.body.Bad > 0:
		_, err := d.keepOnly(wire.Everything())
		return err
	}
	return nil
}

// keepOnly reduces d.body to a selection, and returns how many samples it loses.
func (d *decoder) keepOnly(sel wire.Selection) (gone uint64, err error) {
	before := d.body.Counts.Samples()
	raw, counts := d.body.Select(d.spare, sel)
	return before - counts.Samples(), d.replaceBody(raw, d.body.Protocol)
}

// replaceBody scans a body, which may have been written into d.spare.
func (d *decoder) replaceBody(raw []byte, p wire.Protocol) error {
	if len(raw) == 0 || len(d.raw) == 0 || &raw[0] != &d.raw[0] {
		d.raw, d.spare = raw, d.raw
	}
	d.isChanged, d.body.MaxStored = true, wire.Unbounded
	return d.body.Scan(raw, p, wire.Labels{})
}

// compress returns the decoded batch as it is sent.
func (d *decoder) compress(b *batch) wire.Part {
	if !d.isChanged && !b.IsZstd() {
		return wire.Part{Body: slices.Clone(b.Body), Counts: d.body.Counts}
	}
	d.spare = wire.Compress(d.spare, d.raw)
	return wire.Part{Body: slices.Clone(d.spare), Counts: d.body.Counts}
}

// hashes lists the series of the decoded batch. The list is not nil.
func (d *decoder) hashes() []uint64 {
	list := make([]uint64, len(d.body.Series))
	for i := range list {
		list[i] = d.body.WrittenHash(i)
	}
	return list
}

func (d *decoder) freeLargeBuffers() {
	if cap(d.raw)+cap(d.spare) > grownMax {
		d.raw, d.spare = nil, nil
	}
	d.body.FreeLargeBuffers(grownMax)
}

// ageLimitReason returns the reason for samples that sample_age_limit drops. The log does not hold them for a replay.
func (d *delivery) ageLimitReason() string {
	if d.State.FeatureLevel() >= fsm.Level2 {
		return fsm.DroppedAgeLimit
	}
	return DroppedTooOld
}

// logUnsendable logs that a batch is dropped. This cannot happen to batches that this version of highlander has accepted.
func (d *delivery) logUnsendable(index, samples uint64, err error) {
	d.logger.Error("a batch cannot be decoded or converted for this destination; its samples are dropped",
		"index", index, "samples", samples, "err", err)
}

// hashesOf lists the series of a Snappy body.
func (d *decoder) hashesOf(body []byte, p wire.Protocol) (list []uint64, err error) {
	if d.raw, err = wire.Decompress(d.raw, body, decodedMax); err == nil {
		err = scanBody(&d.body, d.raw, p)
	}
	if err != nil {
		return nil, err
	}
	return d.hashes(), nil
}

// leaveOutSeries takes a series out of the decoded batch, and returns the number of its samples.
func (d *decoder) leaveOutSeries(hash uint64) (samples uint64, err error) {
	others := wire.Everything()
	others.Series = []int32{}
	for i := range d.body.Series {
		if d.body.WrittenHash(i) != hash {
			others.Series = append(others.Series, int32(i))
		}
	}
	if len(others.Series) == len(d.body.Series) {
		return 0, nil
	}
	return d.keepOnly(others)
}
