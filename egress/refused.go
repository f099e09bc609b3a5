package egress

import (
	"context"
	"math/rand/v2"
	"slices"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/refusal"
	"github.com/highlander-io/highlander/fsm/wire"
)

const (
	// searchBudget is how many requests a destination may refuse while highlander searches the refused series of one request.
	searchBudget = 2048
	// tryMax is how many series are sent one by one, to learn whether a destination accepts anything.
	tryMax = 20
	// otherSeriesBytesMax bounds how much of the log is read to find a sample of another series than those that a destination refuses.
	otherSeriesBytesMax = 8 << 20
	// otherTenantsBytesMax bounds how many bytes of other tenants are read after the first such sample was found.
	otherTenantsBytesMax = 128 << 20
)

// refusedPart has some records of a request, which the destination refuses with one answer.
type refusedPart struct {
	request *request
	refusal.Part
}

// storeDeadLetters finds out which samples of the refused requests the destination does not accept, and stores these as dead letters. When
// it returns, the outcome of each sample of the stretch is known.
func (s *session) storeDeadLetters(ctx context.Context, next *stretch, refused []*request) error {
	if err := s.resolveRefusedRequests(ctx, next, refused); err != nil {
		return err
	}
	for _, tp := range next.byTenant {
		if err := s.addKnownRefusedSeries(ctx, tp); err != nil {
			return err
		}
		for _, l := range tp.makeLetters() {
			if err := s.storeLetter(l); err != nil {
				return err
			}
		}
	}
	return nil
}

// resolveRefusedRequests finds out which series and tenants of the refused requests the destination refuses. While the destination accepts
// nothing, one request is tried at a time.
func (s *session) resolveRefusedRequests(ctx context.Context, next *stretch, refused []*request) error {
	sent, waiting, takes := next.requests(), []*request(nil), false
	for len(refused)+len(waiting) > 0 {
		for _, r := range refused {
			if r.isRefusedAgain() {
				r.tenant.known = append(r.tenant.known, r)
			}
		}
		sent, refused = slices.DeleteFunc(sent, (*request).isRefusedAgain), slices.DeleteFunc(refused, (*request).isRefusedAgain)
		takes = takes || len(refused) < len(sent) || slices.ContainsFunc(refused, func(r *request) bool { return acceptsSamples(r.answer) })
		var undecided []*request
		acceptsNothing := false
		for _, r := range refused {
			decided := false
			if !acceptsNothing && !refusesTenant(r.answer) {
				var err error
				if decided, err = s.searchRefusedSeries(ctx, next, r, takes); err != nil {
					return err
				}
				acceptsNothing = !decided
			}
			if !decided {
				undecided = append(undecided, r)
			}
		}
		takes = len(undecided) < len(sent)
		open, err := s.separateRefusedTenants(ctx, next, append(waiting, undecided...))
		if err != nil {
			return err
		}
		if sent = open; !takes && len(open) > 0 {
			sent = open[:1]
		}
		waiting = open[len(sent):]
		if refused, err = s.sendRequests(ctx, sent); err != nil {
			return err
		}
	}
	return nil
}

// isRefusedAgain says whether the destination has refused series that were sent apart, and not only for the time of a sample. It has
// stored their good samples, so no search is needed.
func (r *request) isRefusedAgain() bool {
	return r.hasKnownRefused && r.answer.Partial && !r.answer.Reason.AboutTime()
}

// searchRefusedSeries finds the refused series and samples of a refused request. takes says that the destination accepts other samples.
// decided is false if the destination accepts nothing at all: then nothing is known about the samples.
func (s *session) searchRefusedSeries(ctx context.Context, next *stretch, r *request, takes bool) (decided bool, err error) {
	answer := r.answer
	if err := s.builder.decodeRequest(r); err != nil {
		return false, err
	}
	records := r.validRecords()
	if len(records) == 0 {
		return true, nil // the request has only metadata, which is not worth a search
	}
	if !takes && !answer.Reason.AboutTime() {
		if records, takes, err = s.trySeries(ctx, r, records); err == nil && !takes {
			takes, err = s.acceptsOtherSeries(ctx, next, answer)
		}
		if err != nil || !takes {
			return false, err
		}
	}
	budget := searchBudget
	if r.hasKnownRefused && answer.Outcome == client.Limited { // the request must only become smaller: its series were searched before
		budget = 0
	}
	refused, err := refusal.Search{
		Records: r.records, Budget: budget,
		Send: func(ctx context.Context, part []int32) (client.Answer, error) { return s.sendRecords(ctx, r, part) },
	}.Find(ctx, refusal.Part{Records: records, Answer: answer})
	if err != nil {
		return false, err
	}
	// In remote write 1.0, metadata can make a request with few samples too large. That says nothing about other requests.
	mayBeMetadata := r.protocol == wire.V1 && r.decoded.Counts.Metadata > 0 && r.samples <= samplesSmall
	if answer.Outcome == client.TooLarge && len(refused) == 0 && !mayBeMetadata {
		s.pace.halveLargestRequest(r.samples, 0)
	}
	s.countOutcome(r, records, refused)
	return true, nil
}

// trySeries sends half of the records, and then the first record of some series, one after the other, until the destination accepts
// something. It returns the records that are still undecided.
func (s *session) trySeries(ctx context.Context, r *request, records []int32) (rest []int32, takes bool, err error) {
	if first, last := (refusal.Search{Records: r.records}).Halve(records); len(first) > 0 {
		answer, err := s.sendRecords(ctx, r, last)
		if err != nil {
			return nil, false, err
		}
		if answer.Outcome == client.Delivered {
			s.countOutcome(r, last, nil)
			return first, true, nil
		}
	}
	tried := map[uint64]bool{}
	for _, n := range rand.Perm(len(records)) {
		series := r.records[records[n]].Series
		if tried[series] || len(tried) == tryMax || len(records) == 1 {
			continue
		}
		tried[series] = true
		first := slices.IndexFunc(records, func(i int32) bool { return r.records[i].Series == series })
		takes, err := s.sendTestRecord(ctx, r, records[first], s.sendRecords)
		if err != nil || takes {
			return slices.Delete(records, first, first+1), takes, err
		}
	}
	return records, false, nil
}

// recordSender is sendRecords or offerRecords.
type recordSender func(ctx context.Context, r *request, records []int32) (client.Answer, error)

// sendTestRecord sends one record. If the destination accepts the record, or refuses it only for its time, sendTestRecord counts that
// outcome and returns true.
func (s *session) sendTestRecord(ctx context.Context, r *request, i int32, send recordSender) (takes bool, err error) {
	one := []int32{i}
	answer, err := send(ctx, r, one)
	if err != nil || !acceptsSamples(answer) {
		return false, err
	}
	if answer.Outcome == client.Delivered || r.answer.Partial { // the destination has stored the record already, with the whole request
		s.countOutcome(r, one, nil)
	} else {
		s.countOutcome(r, one, []refusal.Part{{Records: one, Answer: answer}})
	}
	return true, nil
}

// offerRecords sends some records of a decoded request until the destination has accepted them, or has refused them or their tenant.
func (s *session) offerRecords(ctx context.Context, r *request, records []int32) (client.Answer, error) {
	s.metrics.probes.Inc()
	part, err := r.withRecords(records, false)
	if err != nil {
		return client.Answer{}, err
	}
	return s.sendRequest(ctx, part)
}

// sendRecords is offerRecords, but it goes on while the destination refuses or limits the tenant.
func (s *session) sendRecords(ctx context.Context, r *request, records []int32) (client.Answer, error) {
	for {
		answer, err := s.offerRecords(ctx, r, records)
		if err != nil || !refusesTenant(answer) {
			return answer, err
		}
		s.pauseForTenant(answer)
		if answer.Outcome == client.Limited && r.countSamples(records) > samplesSmall && len(records) > 1 {
			return answer, nil
		}
		if answer.Outcome == client.NotAllowed && s.tenants.hasOtherTenants(r.tenant.name) { // then the tenant gets a cursor of its own
			return answer, errRereadBatches
		}
	}
}

// countOutcome counts what became of some records of a request. The records in refused are refused, and all others are delivered.
func (s *session) countOutcome(r *request, records []int32, refused []refusal.Part) {
	delivered := r.countSamples(records)
	for _, p := range refused {
		n := r.countSamples(p.Records)
		delivered -= n
		if p.Answer.Reason.AboutTime() {
			r.tenant.tally.dropSamples(string(p.Answer.Reason), n)
			continue
		}
		if s.refused.countSeries() == 0 {
			s.logger.Warn("destination refuses samples, they become dead letters", "job", r.labelValue(p.Records[0], "job"), "err", p.Answer.String())
		}
		s.refused.rememberRefused(r, p)
		r.tenant.refused = append(r.tenant.refused, refusedPart{r, p})
	}
	r.tenant.tally.Delivered += delivered
}

// addKnownRefusedSeries makes dead letters of the series that the destination is known to refuse. From time to time it tries each cause of
// refusals again.
func (s *session) addKnownRefusedSeries(ctx context.Context, tp *tenantPart) error {
	for _, r := range tp.known {
		if !s.mayWriteDeadLetter() && !s.refused.isAnyRetryDue() { // the request need not be decoded
			tp.tally.dropSamples(DroppedRefused, r.samples)
			continue
		}
		if err := r.decodeBody(); err != nil {
			return err
		}
		for _, p := range s.refused.partsByCause(r) {
			if !s.HasLittleRoom() && s.refused.isRetryDue(p.cause) {
				retry := s.retryOneRecord
				if p.cause.isSentApart {
					retry = s.retryNewestRecords
				}
				if err := retry(ctx, r, &p); err != nil {
					return err
				}
			}
			tp.refused = append(tp.refused, refusedPart{r, p.Part})
		}
	}
	return nil
}

// retryOneRecord sends one record of a part again. If the destination accepts it, the record leaves the part. All series with this cause
// are then sent from the next stretch on.
func (s *session) retryOneRecord(ctx context.Context, r *request, p *knownPart) error {
	if err := s.awaitCursor(ctx, r.tenant.stretch.stored); err != nil {
		return err
	}
	// choose a series at random, and its oldest record: after a newer one, the destination would refuse it for its time
	series := r.records[p.Records[rand.IntN(len(p.Records))]].Series
	n := slices.IndexFunc(p.Records, func(i int32) bool { return r.records[i].Series == series })
	takes, err := s.sendTestRecord(ctx, r, p.Records[n], s.offerRecords) // other tenants must not wait for this
	if takes {
		s.endedCauses = append(s.endedCauses, p.cause)
		p.Records = slices.Delete(p.Records, n, n+1)
	}
	return err
}

// retryNewestRecords sends the newest record of each series of a part again. If the destination accepts them, it has stored the whole part,
// and had refused other series of the request. The part then counts as delivered.
func (s *session) retryNewestRecords(ctx context.Context, r *request, p *knownPart) error {
	newest := r.newestRecords(p.Records)
	if len(newest) == 0 {
		return nil
	}
	probe, err := r.withRecords(newest, false)
	if err != nil {
		return err
	}
	probe.tenant = &tenantPart{name: r.tenant.name} // its samples were sent before, and must not be counted again
	s.metrics.probes.Inc()
	answer, err := s.sendRequest(ctx, probe)
	if err == nil && answer.Status/100 == 2 && (!answer.Confirmed || answer.Written >= probe.samples) {
		s.countOutcome(r, p.Records, nil)
		s.refused.forgetDelivered(r, p.Records)
		p.Records = nil
	}
	return err
}

// acceptsOtherSeries sends a sample of another series to a destination that accepts nothing of a request. It returns whether the
// destination accepts that sample. If the sample is refused, or if the log has none, a pause begins.
func (s *session) acceptsOtherSeries(ctx context.Context, next *stretch, answer client.Answer) (bool, error) {
	other, more, err := s.findSampleOfOtherSeries(ctx, next, func(tenant string) bool { return !s.tenants.hasOwnCursor(tenant) })
	if err != nil {
		return false, err
	}
	if other != nil {
		second, err := s.sendRequest(ctx, other)
		if err != nil || acceptsSamples(second) {
			return true, err
		}
	}
	state := Retrying
	if more {
		state = Blocked
	}
	s.pauseAfter(state, "takes nothing of a request: "+answer.String(), 0)
	return false, nil
}

// findSampleOfOtherSeries returns a request with one sample from the log after a stretch. It tests whether a destination that accepts
// nothing of the stretch accepts anything else. The sample is the oldest one of its series, and the stretch does not have that series. Each
// call chooses a sample at random. may says which tenants are allowed. found is nil if they have no such sample. more says whether the log
// has any batch of them behind the stretch.
func (s *session) findSampleOfOtherSeries(ctx context.Context, now *stretch, may func(tenant string) bool) (found *request, more bool, err error) {
	_, limit, there := s.cursorAndLimit(s.State)
	if !there {
		return nil, false, errSessionOver
	}
	seen, candidates, stored, passed := map[uint64]bool{}, 0, 0, 0
	for b, err := range s.readLog(ctx, s.cursorID, s.searched.findSearchStart(now.after, may), limit) {
		if err != nil {
			return nil, false, err
		}
		if stored >= otherSeriesBytesMax || passed >= otherTenantsBytesMax || len(seen) >= stretchSeriesMax {
			break
		}
		s.searched.noteEntry(b)
		if b.kind != acceptedBatch || !may(b.Group.Tenant) {
			if found != nil {
				passed += len(b.Body)
			}
			continue
		}
		ahead := b.index > now.to
		if ahead {
			more, stored = true, stored+len(b.Body)
		}
		s.builder.forEachSeries(b, func(req *wire.Request, i int) {
			key := seriesKey(b.Group.Tenant, req.SeriesHash(i, wire.Labels{})) // the batches may differ in their protocols
			known := seen[key]
			seen[key] = true
			if !ahead || known || req.Series[i].Counts.Samples() == 0 {
				return
			}
			if candidates++; rand.IntN(candidates) > 0 { // each candidate is chosen with the same probability
				return
			}
			if parts, err := req.Parts([]int32{int32(i)}, false, wire.Unbounded); err == nil && len(parts) == 1 {
				found = &request{tenant: &tenantPart{name: b.Group.Tenant}, protocol: req.Protocol, body: parts[0].Body, samples: parts[0].Counts.Samples()}
			}
		})
	}
	return found, more, nil
}

// searchedLog remembers what findSampleOfOtherSeries has read. Without it, each attempt would read the whole backlog for a tenant that has
// nothing in it.
type searchedLog struct {
	to     uint64            // the highest index that was read
	newest map[string]uint64 // by tenant, the highest index of a batch that was read
}

func (l *searchedLog) noteEntry(b *batch) {
	l.to = max(l.to, b.index)
	if b.kind == acceptedBatch {
		l.newest[b.Group.Tenant] = max(l.newest[b.Group.Tenant], b.index)
	}
}

// findSearchStart returns behind which index a search for the allowed tenants begins. That is after, unless the part that was read has none
// of their batches behind it.
func (l *searchedLog) findSearchStart(after uint64, may func(tenant string) bool) uint64 {
	for tenant, index := range l.newest {
		if index > after && may(tenant) {
			return after
		}
	}
	return max(after, l.to)
}
