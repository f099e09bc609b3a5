package route

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/ingest/tracker"
	"github.com/highlander-io/highlander/internal/wire"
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

// admitByLabels reads the source of a request from the labels of its series, and processes the request. A body with a
// single valid source is processed as it is, and any other body with series is divided by source.
func (r *Router) admitByLabels(ctx context.Context, rq *Request) (Answer, error) {
	if err := rq.DecodeInTurn(ctx); err != nil {
		return Answer{}, err
	}
	switch len(rq.Scan.Identities) {
	case 0:
		return r.admitMetadata(ctx, rq)
	case 1:
		if from, rejected := rq.identifyByLabels(rq.Scan.Identities[0]); rejected.Reason == "" {
			rq.From = from
			return r.bufferOrWrite(ctx, rq)
		}
	}
	return r.divideBySource(ctx, rq)
}

// identifyByLabels returns the source to which series with these labels belong, or why such series are rejected.
// Depending on the options, series that name no source are rejected, get the client's host as their source, or are
// accepted whichever source is current.
func (rq *Request) identifyByLabels(labels wire.Identity) (owner tracker.Request, rejected decode.Rejection) {
	owner = rq.From // the URL or a header may have named the group already
	if owner.Source = labels.Source; owner.Source == "" {
		if rq.Routing.RejectsUnidentified {
			return owner, decode.Rejection{Reason: reasonUnidentified, Detail: "neither URL, headers nor labels name a source"}
		}
		passes := rq.Routing.PassesUnidentified && rq.Path == "" // otherwise the copy of each path would be stored
		owner.Source, owner.Unnamed, owner.NeverCurrent = rq.Host, true, passes
	}
	owner.Group.Name = cmp.Or(owner.Group.Name, labels.Group, rq.Routing.DefaultGroup)
	for _, l := range [...]struct{ what, name string }{{"group", labels.Group}, {"source", labels.Source}} {
		if err := CheckName(l.name); err != nil {
			return owner, decode.Rejection{Reason: reasonBadIdentity, Detail: fmt.Sprintf("the label that names the %s: %v: %.64q", l.what, err, l.name)}
		}
	}
	owner.Source = fsm.JoinPath(owner.Source, rq.Path)
	return owner, decode.Rejection{}
}

// SourceFor returns the source to which series with these labels belong, unless such series are rejected.
func (rq *Request) SourceFor(labels wire.Identity) (owner tracker.Request, ok bool) {
	if rq.From.Source != "" {
		return rq.From, true
	}
	owner, rejected := rq.identifyByLabels(labels)
	return owner, rejected.Reason == ""
}

// identityWithoutSource returns the identity for metadata and rejected series that belong to no source. The default group counts them.
func (rq *Request) identityWithoutSource() tracker.Request {
	return tracker.Request{Group: fsm.GroupID{Tenant: rq.From.Group.Tenant, Name: rq.Routing.DefaultGroup}, NeverCurrent: true}
}

// admitMetadata processes a request without series. Remote write 1.0 sends metadata in such requests, which name no source. Both servers of
// a pair send the same metadata, each in random order. So the id depends on the content and not on its order, and the log takes only one
// copy.
func (r *Router) admitMetadata(ctx context.Context, rq *Request) (Answer, error) {
	if rq.Scan.Counts.Metadata == 0 {
		return Answer{Outcome: Accepted}, nil // the request is empty
	}
	sum := xxh3.HashString128(rq.From.Group.Tenant)
	for raw := rq.Scan.Raw(); len(raw) > 0; {
		_, _, n := protowire.ConsumeField(raw)
		if n < 0 {
			n = len(raw)
		}
		content := xxh3.Hash128(raw[:n])
		sum.Lo, sum.Hi = sum.Lo+content.Lo, sum.Hi+content.Hi
		raw = raw[n:]
	}
	rq.SetID(sum.Bytes())
	rq.From = rq.identityWithoutSource()
	return r.bufferOrWrite(ctx, rq)
}

// share is the part of a body that belongs to one source.
type share struct {
	owner    tracker.Request
	series   []int32 // indexes of the good series in the divided body
	rejected decode.Rejections
}

// divideBySource makes one request for each source in the body, admits these requests, and combines their answers.
func (r *Router) divideBySource(ctx context.Context, rq *Request) (Answer, error) {
	shares, total, exemplars := rq.sortSeriesBySource(), len(rq.Scan.Series), rq.Scan.Rejected.Exemplars
	var answers []Answer
	shares = slices.DeleteFunc(shares, func(s share) bool {
		err := r.authorize(rq, &s.owner)
		if err != nil {
			answers = append(answers, AnswerFor(err))
		}
		return err != nil
	})
	parts, err := rq.buildRequestPerSource(shares)
	if err != nil {
		return Answer{}, fmt.Errorf("the request cannot be divided: %w", err)
	}
	rq.Release() // free the decoded body, because the new requests need memory
	answers = append(answers, r.admitParts(ctx, parts)...)
	if a := combineAnswers(answers); a.Outcome == Unavailable {
		return a, nil // the sender sends the request again, and its rejected series are counted then
	}
	r.deps.Counters.Add(commit.Unwritten{Exemplars: exemplars})
	if rejected := r.countRejectedSeries(rq, shares); len(rejected) > 0 {
		outcome, reason := rq.outcomeOfBadSeries(rejected, total)
		answers = append(answers, Answer{Outcome: outcome, Reason: reason})
	}
	return combineAnswers(answers), nil
}

// sortSeriesBySource groups the series of a scanned body by source. Series whose labels name no acceptable source go
// into a share without a source, where they are only counted as rejected.
func (rq *Request) sortSeriesBySource() []share {
	var shares []share
	known := make(map[standby.Source]int)
	find := func(owner tracker.Request) int {
		source := sourceOf(owner)
		at, ok := known[source]
		if !ok {
			at = len(shares)
			known[source] = at
			shares = append(shares, share{owner: owner})
		}
		return at
	}
	owners, rejections := make([]int, len(rq.Scan.Identities)), make([]decode.Rejection, len(rq.Scan.Identities))
	for i, labels := range rq.Scan.Identities {
		owner, rejected := rq.identifyByLabels(labels)
		if rejected.Reason != "" {
			owner = rq.identityWithoutSource()
		}
		owners[i], rejections[i] = find(owner), rejected
	}
	for i := range rq.Scan.Series {
		s := &rq.Scan.Series[i]
		to, rejected := &shares[owners[s.Identity]], rejections[s.Identity]
		if rejected.Reason != "" {
			rejected.Series, rejected.Samples = 1, s.Counts.Samples()
			to.rejected.Add(rejected)
			continue
		}
		to.rejected.AddSeries(s)
		if s.Reason == "" && s.Counts.Series > 0 { // otherwise the series was rejected or has nothing to store
			to.series = append(to.series, int32(i))
		}
	}
	return shares
}

// buildRequestPerSource makes a request of each share that has good series. It removes the labels that name the source.
// Metadata becomes a request without a source. Each source's request gets an id from the original body and that source,
// so that a retry is recognized. It fails if the new bodies together exceed MaxInflightBytes.
func (rq *Request) buildRequestPerSource(shares []share) (parts []Request, err error) {
	hash := xxh3.Hash128(rq.Body) // of the whole body, because a copy of the body may be divided differently
	room := rq.MaxInflightBytes   // in remote write 2.0, each new request repeats the texts that its series share with others
	add := func(owner tracker.Request, series []int32) error {
		bodies, err := rq.Scan.Parts(series, len(series) == 0, wire.Unbounded)
		for _, body := range bodies {
			if room -= int64(len(body.Body)); room < 0 {
				return Refuse(TooLarge, "the body is too large to be divided among its sources; send one source in each request")
			}
			part := Request{Envelope: rq.Envelope, From: owner}
			part.Request = decode.Request{Options: rq.Options, Protocol: rq.Protocol, Body: body.Body}
			if owner.Source != "" {
				part.SetID(decode.IDOf(hash, sourceOf(owner)))
			}
			parts = append(parts, part)
		}
		return err
	}
	if rq.Scan.Counts.Metadata > 0 && rq.Protocol == wire.V1 {
		err = add(rq.From, []int32{})
	}
	for _, s := range shares {
		if err == nil && len(s.series) > 0 {
			err = add(s.owner, s.series)
		}
	}
	return parts, err
}

// admitParts concurrently admits the requests into which one body was divided.
func (r *Router) admitParts(ctx context.Context, parts []Request) []Answer {
	answers, panics := make([]Answer, len(parts)), make([]func(), len(parts))
	places := make(chan struct{}, dividedAtOnce)
	var all sync.WaitGroup
	for i := range parts {
		places <- struct{}{}
		all.Go(func() {
			defer func() {
				if p := recover(); p != nil {
					panics[i] = func() { panic(p) }
				}
				<-places
			}()
			parts[i].isPart = true
			a, err := r.Admit(ctx, &parts[i])
			if err != nil {
				a = AnswerFor(err)
			}
			answers[i] = a
		})
	}
	all.Wait()
	for _, repeat := range panics {
		if repeat != nil {
			repeat() // pass the panic on to the goroutine of the HTTP handler, where net/http recovers from it
		}
	}
	return answers
}

// countRejectedSeries counts the rejected series of a divided body, and returns them by reason. Series are counted
// without a source if their labels name none, or if authorizeAndTrack fails for their source.
func (r *Router) countRejectedSeries(rq *Request, shares []share) (all decode.Rejections) {
	for _, s := range shares {
		if len(s.rejected) == 0 {
			continue
		}
		part := Request{Envelope: rq.Envelope, From: s.owner}
		if r.authorizeAndTrack(&part) != nil {
			part.From = rq.identityWithoutSource()
		}
		r.deps.Counters.Add(commit.Unwritten{Source: sourceOf(part.From), Rejections: s.rejected})
		for _, rejected := range s.rejected {
			all.Add(rejected)
		}
	}
	return all
}
