package refusal

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/highlander-io/highlander/egress/client"
)

// Record has the samples of one series in one batch.
type Record struct {
	Series  uint64 // hash of the series' labels
	Group   int32  // group of sources that sent it; no group loses samples because of what another one has sent
	Job     int32  // job of the series, within its group; series of one job are often refused together
	Batch   int32
	Samples uint64
	Newest  int64 // time of the newest sample
}

// Send sends some records, in the order of the log, and returns when the destination has accepted or refused them. It returns
// client.Limited only if fewer records at once may be accepted. Several goroutines call it.
type Send func(ctx context.Context, part []int32) (client.Answer, error)

// Part is a set of records that a destination refused with the same answer.
type Part struct {
	Records []int32
	Answer  client.Answer
	stored  bool // the destination has stored the good samples of these records, as it refused a larger request
}

const (
	// repeatedMax is how many records in a row must be refused for their time one by one. After that, a refused batch counts as refused as
	// a whole if its newest and its last record are refused.
	repeatedMax = 16
	// exactMax is up to how many records are asked for one by one, whatever repeatedMax says.
	exactMax = 128
	// sampleSize is how many series of a job must be refused one by one until the whole job counts as refused.
	sampleSize = 8
	// regionBits says how many ranges of hashes are searched side by side. Requests are divided by hash, so each range was either delivered
	// before or not.
	regionBits = 4
)

// Search has the options of Find.
type Search struct {
	Records []Record
	Send    Send
	// Budget is how many parts may be refused for their content. After that, all undecided samples count as refused. Parts with samples of
	// several groups are still divided.
	Budget int
}

// Find takes a refused request apart until it knows which of its records the destination refuses: all other records are delivered when it
// returns. The destination must be known to accept other samples.
func (s Search) Find(ctx context.Context, request Part) (refused []Part, err error) {
	f := &finder{Search: s, accepted: make(map[uint64]bool)}
	// A limit says nothing about the records, and may be over. A single record may have been too large only with the rest of its request.
	if outcome := request.Answer.Outcome; outcome == client.Limited || outcome == client.TooLarge && len(request.Records) == 1 {
		request, err = f.sendPart(ctx, request, request.Records)
	}
	if err == nil && request.Answer.Outcome != client.Delivered {
		err = f.divide(ctx, request)
	}
	slices.SortFunc(f.refused, func(a, b Part) int { return cmp.Compare(a.Records[0], b.Records[0]) })
	return f.refused, err
}

// finder searches one refused request for the records that the destination refuses.
type finder struct {
	Search

	mu       sync.Mutex
	refused  []Part
	accepted map[uint64]bool // series of which the destination has accepted a record in this search
}

// sendRecords sends records, and remembers their series if the destination accepts them.
func (f *finder) sendRecords(ctx context.Context, records []int32) (client.Answer, error) {
	answer, err := f.Send(ctx, records)
	if err == nil && answer.Outcome == client.Delivered {
		f.mu.Lock()
		defer f.mu.Unlock()
		for _, i := range records {
			f.accepted[f.Records[i].Series] = true
		}
	}
	return answer, err
}

func (f *finder) hasAcceptedSeries(records []int32) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.ContainsFunc(records, func(i int32) bool { return f.accepted[f.Records[i].Series] })
}

// noteRefused notes that the destination refuses the records of a part. What it has stored already it refuses for its time: such records
// are delivered. If it stores the good samples of this part, it does not say how many it refused, so one record counts as refused.
func (f *finder) noteRefused(p Part) {
	if len(p.Records) == 0 || p.stored && p.Answer.Reason.AboutTime() {
		return
	}
	if p.Answer.Partial && p.Answer.Reason.AboutTime() {
		p.Records = p.Records[:1]
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.refused = append(f.refused, p)
}

func (f *finder) countRefusedRequest() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.Budget--
	return f.Budget >= 0
}

// sendPart sends some records of a refused part. It returns them with the destination's answer.
func (f *finder) sendPart(ctx context.Context, of Part, records []int32) (Part, error) {
	answer, err := f.sendRecords(ctx, records)
	return Part{Records: records, Answer: answer, stored: of.stored || of.Answer.Partial}, err
}

// divide finds out which records of a refused part the destination refuses.
func (f *finder) divide(ctx context.Context, p Part) error {
	switch {
	case !p.Answer.Reason.AboutTime():
		return f.divideSeries(ctx, f.listSeries(p.Records), p, false)
	case p.stored:
		return f.divideStoredPart(ctx, p)
	case p.Answer.Partial:
		f.noteRefused(p)
		return nil
	case p.Answer.Reason == client.TooOld:
		return f.divideTooOld(ctx, p)
	}
	return f.divideByRegion(ctx, p.Records)
}

// divideStoredPart finds the refused series of a part whose good samples the destination has stored. The destination refuses the repeated
// samples as out of order, and that answer hides all other faults. But the newest sample of a series is accepted again. So only the newest
// record of each series is sent, and decides for the older ones.
func (f *finder) divideStoredPart(ctx context.Context, p Part) error {
	older := make(map[int32][]int32) // by the newest record of their series
	for _, one := range f.listSeries(p.Records) {
		last := len(one.records) - 1
		older[one.records[last]] = one.records[:last]
	}
	if len(older) == len(p.Records) {
		return nil // the newest records themselves are refused for their time
	}
	newest, err := f.sendPart(ctx, p, slices.Sorted(maps.Keys(older)))
	if err != nil || newest.Answer.Outcome == client.Delivered {
		return err
	}
	err = f.divide(ctx, newest)
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, refused := range f.refused {
		var more []int32
		for _, record := range refused.Records {
			more = append(more, older[record]...)
		}
		if len(more) > 0 {
			f.refused[i].Records = slices.Sorted(slices.Values(append(more, refused.Records...)))
		}
	}
	return err
}

// series has those records of a part that belong to one series.
type series struct {
	group, job int32
	records    []int32
}

// listSeries lists the series of a part by group and job. Within a job they are in the order of the log, because what is refused for one
// reason often comes from one target.
func (f *finder) listSeries(records []int32) (list []series) {
	at := make(map[uint64]int, len(records))
	for _, i := range records {
		r := &f.Records[i]
		n, known := at[r.Series]
		if !known {
			n = len(list)
			at[r.Series], list = n, append(list, series{group: r.Group, job: r.Job})
		}
		list[n].records = append(list[n].records, i)
	}
	slices.SortStableFunc(list, func(a, b series) int { return cmp.Or(int(a.group-b.group), int(a.job-b.job)) })
	return list
}

// collectRecords lists the records of some series in the order of the log.
func collectRecords(list []series) (records []int32) {
	for _, one := range list {
		records = append(records, one.records...)
	}
	slices.Sort(records)
	return records
}

// Halve divides some of the records in two, at the place where Find would divide them. If all are of one series, first is empty.
func (s Search) Halve(records []int32) (first, last []int32) {
	list := (&finder{Search: s}).listSeries(records)
	at, _, _ := findMiddle(list)
	return collectRecords(list[:at]), collectRecords(list[at:])
}

// findMiddle returns where a list is cut in two: between two groups, else between two jobs, else between any two series.
func findMiddle(list []series) (at int, groups, jobs bool) {
	last := len(list) - 1
	groups, jobs = list[0].group != list[last].group, list[0].job != list[last].job
	isBorder := func(i int) bool {
		switch {
		case i <= 0 || i > last:
			return false
		case groups:
			return list[i-1].group != list[i].group
		}
		return !jobs || list[i-1].job != list[i].job
	}
	for distance := 0; last > 0; distance++ {
		for _, at := range [2]int{len(list)/2 - distance, len(list)/2 + distance} {
			if isBorder(at) {
				return at, groups, jobs
			}
		}
	}
	return 0, false, false
}

// divideSeries halves a part that was refused for its content, down to single series. list has the series of the part. sampled says that
// some of them were already sent one by one.
func (f *finder) divideSeries(ctx context.Context, list []series, p Part, sampled bool) error {
	if len(list) == 1 {
		_, err := f.divideRecordsOfSeries(ctx, p)
		return err
	}
	at, groups, jobs := findMiddle(list)
	limited := p.Answer.Outcome == client.Limited // a limit says nothing about the samples
	if !limited && !f.countRefusedRequest() && !groups {
		f.noteRefused(p)
		return nil
	}
	if !sampled && !groups && !jobs && len(list) > 2*sampleSize && p.Answer.Outcome == client.Refused {
		accepted, err := f.sampleSeries(ctx, list, p)
		if err != nil {
			return err
		}
		if !accepted {
			f.noteRefused(p)
			return nil
		}
		sampled = true
	}
	var both errgroup.Group
	for _, half := range [][]series{list[:at], list[at:]} {
		both.Go(func() error {
			records := collectRecords(half)
			if len(records) == 0 {
				return nil
			}
			part, err := f.sendPart(ctx, p, records)
			switch {
			case err != nil || part.Answer.Outcome == client.Delivered:
				return err
			case part.Answer.Reason.AboutTime():
				return f.divide(ctx, part)
			default:
				return f.divideSeries(ctx, half, part, sampled)
			}
		})
	}
	return both.Wait()
}

// sampleSeries sends the first record of sampleSize series from all over the list of a refused part. It removes records from the list whose
// outcome is known then. It returns whether the destination accepts any of the series.
func (f *finder) sampleSeries(ctx context.Context, list []series, of Part) (accepted bool, err error) {
	chosen, asked := make([]*series, sampleSize), make([][]int32, sampleSize)
	for k := range asked {
		// Series at equal distances may be the same metric of different targets, so one of each part is chosen at random.
		from, to := k*len(list)/sampleSize, (k+1)*len(list)/sampleSize
		chosen[k] = &list[from+rand.IntN(to-from)]
		asked[k] = chosen[k].records[:1]
	}
	parts, err := f.sendSetsAtOnce(ctx, of, asked)
	if err != nil {
		return false, err
	}
	for k, p := range parts {
		if p.Answer.Outcome != client.Delivered && !p.Answer.Reason.AboutTime() {
			continue
		}
		if p.Answer.Outcome != client.Delivered {
			f.noteRefused(p)
		}
		accepted, chosen[k].records = true, chosen[k].records[1:]
	}
	return accepted, nil
}

// sendSetsAtOnce sends several sets of records of a refused part at once.
func (f *finder) sendSetsAtOnce(ctx context.Context, of Part, sets [][]int32) ([]Part, error) {
	parts := make([]Part, len(sets))
	var all errgroup.Group
	for i, records := range sets {
		all.Go(func() (err error) {
			parts[i], err = f.sendPart(ctx, of, records)
			return err
		})
	}
	return parts, all.Wait()
}

// divideRecordsOfSeries decides about the records of one refused series, in the order of the log. If the destination refuses the first
// record, and then all others together, each record counts as refused. So does each newer one: the destination must not get a newer sample
// before the older ones are in a dead letter, because a new leader sends them again. gaveUp says that this has happened.
func (f *finder) divideRecordsOfSeries(ctx context.Context, p Part) (gaveUp bool, err error) {
	first, rest := p.Records[:1], p.Records[1:]
	if len(rest) == 0 {
		f.noteRefused(p)
		return false, nil
	}
	if p.Answer.Outcome != client.Limited && !f.countRefusedRequest() {
		f.noteRefused(p)
		return true, nil
	}
	one, err := f.sendPart(ctx, p, first)
	if err != nil {
		return false, err
	}
	others, err := f.sendPart(ctx, p, rest)
	if err != nil {
		return false, err
	}
	if one.Answer.Reason == client.Other && others.Answer.Reason == client.Other {
		f.noteRefused(p)
		return true, nil
	}
	if one.Answer.Outcome != client.Delivered {
		f.noteRefused(one)
	}
	switch {
	case others.Answer.Outcome == client.Delivered:
		return false, nil
	case others.Answer.Reason.AboutTime() || len(rest) == 1:
		return false, f.divide(ctx, others)
	}
	for _, half := range [][]int32{rest[:len(rest)/2], rest[len(rest)/2:]} {
		if gaveUp {
			f.noteRefused(Part{Records: half, Answer: others.Answer})
			continue
		}
		part, err := f.sendPart(ctx, others, half)
		switch {
		case err != nil:
			return false, err
		case part.Answer.Reason.AboutTime():
			err = f.divide(ctx, part)
		case part.Answer.Outcome != client.Delivered:
			gaveUp, err = f.divideRecordsOfSeries(ctx, part)
		}
		if err != nil {
			return false, err
		}
	}
	return gaveUp, nil
}
