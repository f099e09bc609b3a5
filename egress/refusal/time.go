package refusal

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/highlander-io/highlander/egress/client"
)

// divideTooOld finds out which records of a part are too old. It assumes that the destination has one time limit for all series, which is
// nearly always true. It sends the oldest record of each region, which is a range of hashes. If all are refused, it sends the newest record
// of one series. If that one is refused too, all records up to its time count as refused. If it is accepted, the older records of this one
// series are given up.
func (f *finder) divideTooOld(ctx context.Context, p Part) error {
	var oldest [][]int32
	for _, region := range f.divideByHash(p.Records) {
		oldest = append(oldest, region[:1])
	}
	answers, err := f.sendSetsAtOnce(ctx, p, oldest)
	if err != nil {
		return err
	}
	all, limit, rest := true, int64(0), slices.Clone(p.Records)
	for i, one := range answers {
		if one.Answer.Outcome != client.Delivered {
			f.noteRefused(one)
		}
		all, limit = all && one.Answer.Reason == client.TooOld, max(limit, f.Records[oldest[i][0]].Newest)
		rest = slices.DeleteFunc(rest, func(r int32) bool { return r == oldest[i][0] })
	}
	own, others := splitRecords(rest, func(r int32) bool { return f.Records[r].Series == f.Records[p.Records[0]].Series })
	if !all || len(own) == 0 {
		return f.divideByRegion(ctx, rest)
	}
	newest := own[len(own)-1:]
	answer, err := f.sendRecords(ctx, newest)
	if err != nil {
		return err
	}
	f.noteRefused(Part{Records: own[:len(own)-1], Answer: p.Answer})
	if answer.Outcome != client.Delivered {
		f.noteRefused(Part{Records: newest, Answer: answer})
	}
	if answer.Reason == client.TooOld { // otherwise the time limit may lie between records of this part
		limit = max(limit, f.Records[newest[0]].Newest)
	}
	old, young := splitRecords(others, func(r int32) bool { return f.Records[r].Newest <= limit })
	f.noteRefused(Part{Records: old, Answer: p.Answer})
	return f.divideByRegion(ctx, young)
}

// splitRecords divides records in those for which a condition holds, and the others.
func splitRecords(records []int32, holds func(int32) bool) (yes, no []int32) {
	for _, r := range records {
		if holds(r) {
			yes = append(yes, r)
		} else {
			no = append(no, r)
		}
	}
	return yes, no
}

// divideByHash divides records into regions, by the first bits of the hashes of their series.
func (f *finder) divideByHash(records []int32) [][]int32 {
	var regions [1 << regionBits][]int32
	for _, i := range records {
		region := f.Records[i].Series >> (64 - regionBits)
		regions[region] = append(regions[region], i)
	}
	return slices.DeleteFunc(regions[:], func(region []int32) bool { return len(region) == 0 })
}

// divideByRegion looks for samples that the destination has already. An earlier leader has delivered a run of batches, either as a whole or
// for some ranges of hashes.
func (f *finder) divideByRegion(ctx context.Context, records []int32) error {
	var all errgroup.Group
	for _, region := range f.divideByHash(records) {
		all.Go(func() error { return f.sendInOrder(ctx, region) })
	}
	return all.Wait()
}

// sendInOrder sends records in the order of the log: first all at once, then one batch. While batches are accepted, it sends twice as many
// at once each time.
func (f *finder) sendInOrder(ctx context.Context, records []int32) error {
	repeated := 0 // how many records in a row were refused one by one
	if len(records) <= exactMax {
		repeated = -exactMax // repeatedMax is never reached: each record is asked for
	}
	for batches := len(records); len(records) > 0; {
		n := f.countRecords(records, batches)
		if repeated >= repeatedMax { // the batch is probably refused, and one or two records are enough to show that
			if err := f.sendHalves(ctx, records[:n], &repeated); err != nil {
				return err
			}
			records = records[n:]
			continue
		}
		answer, err := f.sendRecords(ctx, records[:n])
		switch {
		case err != nil:
			return err
		case answer.Outcome == client.Delivered:
			repeated, batches = min(repeated, 0), 2*batches
		case !answer.Reason.AboutTime() || answer.Partial:
			if err := f.divide(ctx, Part{Records: records[:n], Answer: answer}); err != nil {
				return err
			}
		case n > f.countRecords(records, 1):
			batches = 1
			continue
		default:
			if err := f.divideBatch(ctx, Part{Records: records[:n], Answer: answer}, &repeated); err != nil {
				return err
			}
			batches = 1
		}
		records = records[n:]
	}
	return nil
}

// countRecords returns how many of the records belong to the given number of batches, from the first one on.
func (f *finder) countRecords(records []int32, batches int) (n int) {
	for ; batches > 0 && n < len(records); batches-- {
		batch := f.Records[records[n]].Batch
		for n < len(records) && f.Records[records[n]].Batch == batch {
			n++
		}
	}
	return n
}

// divideBatch halves the refused records of one batch, down to single ones.
func (f *finder) divideBatch(ctx context.Context, p Part, repeated *int) error {
	switch {
	case !p.Answer.Reason.AboutTime() || p.Answer.Partial:
		return f.divide(ctx, p)
	case len(p.Records) == 1:
		*repeated++
		f.noteRefused(p)
		return nil
	}
	return f.sendHalves(ctx, p.Records, repeated)
}

// sendHalves sends records of one batch in two halves. After repeatedMax refusals in a row, it sends the newest and the last record first.
// If both are refused for their time, all records count as refused. A series that was accepted before is never given up in this way.
func (f *finder) sendHalves(ctx context.Context, records []int32, repeated *int) error {
	if *repeated >= repeatedMax && !f.hasAcceptedSeries(records) {
		i, last := f.findNewestAndLast(records)
		answer, err := f.sendRecords(ctx, records[i:i+1])
		if err == nil && answer.Reason.AboutTime() && i != last {
			i = last
			answer, err = f.sendRecords(ctx, records[i:i+1])
		}
		switch {
		case err != nil:
			return err
		case answer.Reason.AboutTime() && !answer.Partial:
			f.noteRefused(Part{Records: records, Answer: answer})
			return nil
		case answer.Outcome == client.Delivered:
			records = slices.Concat(records[:i], records[i+1:])
		}
	}
	for half := range slices.Chunk(records, max(1, (len(records)+1)/2)) {
		answer, err := f.sendRecords(ctx, half)
		if err == nil && answer.Outcome == client.Delivered {
			*repeated = min(*repeated, 0)
		} else if err == nil {
			err = f.divideBatch(ctx, Part{Records: half, Answer: answer}, repeated)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// findNewestAndLast returns two positions in records. It looks only at the first record of each series, which may be sent before all
// others.
func (f *finder) findNewestAndLast(records []int32) (newest, last int) {
	seen := make(map[uint64]bool, len(records))
	for i, number := range records {
		r := &f.Records[number]
		if seen[r.Series] {
			continue
		}
		seen[r.Series], last = true, i
		if r.Newest >= f.Records[records[newest]].Newest {
			newest = i
		}
	}
	return newest, last
}
