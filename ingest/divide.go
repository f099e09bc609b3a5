package ingest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/ingest/tracker"
)

// If neither URL nor headers name the source of a request, the labels of its series do. If these labels name several sources, the functions
// of this file make one request for each source. All other code handles requests of one source only.

// Reasons to reject a series because of its source. Package wire has the other reasons.
const (
	reasonUnidentified = "unidentified" // no source is named, and the setting sources.unidentified is reject
	reasonBadIdentity  = "bad_identity" // the label for the group or source has a value that is not a valid name
)

// dividedAtOnce is how many parts of a divided body are processed at the same time. Each part waits for the log.
const dividedAtOnce = 16

// admitByLabels reads the source of a request from the labels of its series, and processes the request.
func (l *leadership) admitByLabels(ctx context.Context, rq *request) (answer, error) {
	if err := l.scanBody(rq); err != nil {
		return answer{}, err
	}
	switch len(rq.scan.Identities) {
	case 0:
		return l.admitMetadata(ctx, rq)
	case 1:
		if from, wrong := rq.identifyByLabels(rq.scan.Identities[0]); wrong.reason == "" {
			rq.from = from
			return l.bufferOrWrite(ctx, rq)
		}
	}
	return l.divideBySource(ctx, rq)
}

// identifyByLabels returns the source to which series with these labels belong, or why such series are rejected.
func (rq *request) identifyByLabels(labels wire.Identity) (owner tracker.Request, wrong rejection) {
	owner = rq.from // the URL or a header may have named the group already
	if owner.Source = labels.Source; owner.Source == "" {
		if rq.options.Unidentified == Reject {
			return owner, rejection{reason: reasonUnidentified, detail: "neither URL, headers nor labels name a source"}
		}
		owner.Source, owner.Unnamed, owner.NeverCurrent = rq.client.host, true, rq.options.Unidentified == Pass
	}
	owner.Group.Name = cmp.Or(owner.Group.Name, labels.Group, rq.options.DefaultGroup)
	for _, l := range [...]struct{ what, name string }{{"group", labels.Group}, {"source", labels.Source}} {
		if err := checkName(l.name); err != nil {
			return owner, rejection{reason: reasonBadIdentity, detail: fmt.Sprintf("the label that names the %s: %v: %.64q", l.what, err, l.name)}
		}
	}
	return owner, rejection{}
}

// identityWithoutSource returns the identity for metadata and rejected series that belong to no source. The default group counts them.
func (rq *request) identityWithoutSource() tracker.Request {
	return tracker.Request{Group: fsm.GroupID{Tenant: rq.from.Group.Tenant, Name: rq.options.DefaultGroup}, NeverCurrent: true}
}

// admitMetadata processes a request without series. Remote write 1.0 sends metadata in such requests, which name no source. Both servers of
// a pair send the same metadata, each in random order. So the id depends on the content and not on its order, and the log takes only one
// copy.
func (l *leadership) admitMetadata(ctx context.Context, rq *request) (answer, error) {
	if rq.scan.Counts.Metadata == 0 {
		return answer{outcome: accepted}, nil // the request is empty
	}
	sum := xxh3.HashString128(rq.from.Group.Tenant)
	for raw := rq.scan.decoded.b; len(raw) > 0; {
		_, _, n := protowire.ConsumeField(raw)
		if n < 0 {
			n = len(raw)
		}
		content := xxh3.Hash128(raw[:n])
		sum.Lo, sum.Hi = sum.Lo+content.Lo, sum.Hi+content.Hi
		raw = raw[n:]
	}
	rq.id, rq.from = sum.Bytes(), rq.identityWithoutSource()
	return l.bufferOrWrite(ctx, rq)
}

// share is the part of a body that belongs to one source.
type share struct {
	owner  tracker.Request
	series []int32 // indexes of the good series in the divided body
	wrong  rejections
}

// divideBySource makes one request for each source in the body, admits these requests, and combines their answers.
func (l *leadership) divideBySource(ctx context.Context, rq *request) (answer, error) {
	shares, total, exemplars := rq.sortSeriesBySource(), len(rq.scan.Series), rq.scan.Rejected.Exemplars
	var answers []answer
	shares = slices.DeleteFunc(shares, func(s share) bool {
		err := rq.options.checkPermission(&rq.client, &s.owner)
		if err != nil {
			answers = append(answers, answerForError(err))
		}
		return err != nil
	})
	parts, err := rq.buildRequestPerSource(shares)
	if err != nil {
		return answer{}, fmt.Errorf("the request cannot be divided: %w", err)
	}
	rq.releaseScan() // free the decoded body, because the new requests need memory
	answers = append(answers, l.admitParts(ctx, parts)...)
	if a := combineAnswers(answers); a.outcome == unavailable {
		return a, nil // the sender sends the request again, and its rejected series are counted then
	}
	l.metrics.exemplarsRejected.Add(float64(exemplars))
	if wrong := l.countRejectedSeries(rq, shares); len(wrong) > 0 {
		answers = append(answers, answer{outcome: rejected, reason: wrong.text(total)})
	}
	return combineAnswers(answers), nil
}

// sortSeriesBySource sorts the series of a scanned body by their source.
func (rq *request) sortSeriesBySource() []share {
	var shares []share
	known := make(map[standby.Source]int)
	find := func(owner tracker.Request) int {
		source := standby.Source{Group: owner.Group, Name: owner.Source}
		at, ok := known[source]
		if !ok {
			at = len(shares)
			known[source] = at
			shares = append(shares, share{owner: owner})
		}
		return at
	}
	owners, wrongs := make([]int, len(rq.scan.Identities)), make([]rejection, len(rq.scan.Identities))
	for i, labels := range rq.scan.Identities {
		owner, wrong := rq.identifyByLabels(labels)
		if wrong.reason != "" {
			owner = rq.identityWithoutSource()
		}
		owners[i], wrongs[i] = find(owner), wrong
	}
	for i := range rq.scan.Series {
		s := &rq.scan.Series[i]
		to, wrong := &shares[owners[s.Identity]], wrongs[s.Identity]
		if wrong.reason != "" {
			wrong.series, wrong.samples = 1, s.Counts.Samples()
			to.wrong.add(wrong)
			continue
		}
		to.wrong.addSeries(s)
		if s.Reason == "" && s.Counts.Series > 0 { // otherwise the series was rejected or has nothing to store
			to.series = append(to.series, int32(i))
		}
	}
	return shares
}

// buildRequestPerSource makes a request of each share that has good series. It removes the labels that name the source. Metadata becomes a
// request without a source.
func (rq *request) buildRequestPerSource(shares []share) (parts []request, err error) {
	hash := xxh3.Hash128(rq.body)       // of the whole body, because a copy of the body may be divided differently
	room := rq.options.MaxInflightBytes // in remote write 2.0, each new request repeats the texts that its series share with others
	add := func(owner tracker.Request, series []int32) error {
		bodies, err := rq.scan.Parts(series, len(series) == 0, wire.Unbounded)
		for _, body := range bodies {
			if room -= int64(len(body.Body)); room < 0 {
				return newAnswerError(tooLarge, "the body is too large to be divided among its sources; send one source in each request")
			}
			part := request{options: rq.options, protocol: rq.protocol, client: rq.client, from: owner, body: body.Body}
			part.tenantHeaders, part.ignored = rq.tenantHeaders, rq.ignored
			if owner.Source != "" {
				part.id = newRequestID(hash, part.source())
			}
			parts = append(parts, part)
		}
		return err
	}
	if rq.scan.Counts.Metadata > 0 && rq.protocol == wire.V1 {
		err = add(rq.from, []int32{})
	}
	for _, s := range shares {
		if err == nil && len(s.series) > 0 {
			err = add(s.owner, s.series)
		}
	}
	return parts, err
}

// admitParts admits the requests that were made of one body, several at the same time.
func (l *leadership) admitParts(ctx context.Context, parts []request) []answer {
	answers, panics := make([]answer, len(parts)), make([]any, len(parts))
	places := make(chan struct{}, dividedAtOnce)
	var all sync.WaitGroup
	for i := range parts {
		places <- struct{}{}
		all.Go(func() {
			defer func() {
				panics[i] = recover()
				<-places
			}()
			a, err := l.admitRequest(ctx, &parts[i])
			if err != nil {
				a = answerForError(err)
			}
			answers[i] = a
		})
	}
	all.Wait()
	for _, p := range panics {
		if p != nil {
			panic(p) // pass the panic on to the goroutine of the HTTP handler, where net/http recovers from it
		}
	}
	return answers
}

// countRejectedSeries counts the rejected series of a divided body, and returns them by reason. Series count for no source if their labels
// name none, or if authorizeAndTrack fails for their source.
func (l *leadership) countRejectedSeries(rq *request, shares []share) (all rejections) {
	for _, s := range shares {
		if len(s.wrong) == 0 {
			continue
		}
		part := request{options: rq.options, client: rq.client, from: s.owner}
		if l.authorizeAndTrack(&part) != nil {
			part.from = rq.identityWithoutSource()
		}
		l.counters.updateSourceCounts(part.source(), func(c *sourceCounts) { c.addRejected(s.wrong) })
		for _, r := range s.wrong {
			all.add(r)
		}
	}
	return all
}
