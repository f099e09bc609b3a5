package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/cmd/internal/text"
	"github.com/highlander-io/highlander/cmd/internal/tools/compare"
)

// lateClient is refill's side of the admin socket, for one destination.
type lateClient struct {
	*invocation
	node        *nodeClient
	destination string
	run         string // makes a request that is sent again harmless

	mu       sync.Mutex
	lastWord time.Time // when a reason for waiting was last printed
	rejected api.LateResult
}

func newLateClient(c *invocation, destination string) *lateClient {
	return &lateClient{invocation: c, node: c.nodeClient(), destination: destination, run: rand.Text(), lastWord: c.now()}
}

// sayWaiting prints why nothing happens, now and then.
func (l *lateClient) sayWaiting(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.now().Sub(l.lastWord) >= progressEvery*l.watchInterval {
		l.lastWord = l.now()
		fmt.Fprintln(l.errOut, escapeUnprintable(fmt.Sprintf(format, args...)))
	}
}

// nodeAttemptsMax bounds the attempts to reach a node that does not respond, as while it restarts.
const nodeAttemptsMax = 60

// call sends a request until the cluster can take it. A cluster without room or without a leader is waited for.
func (l *lateClient) call(ctx context.Context, method, path, contentType string, body []byte, result any) error {
	for failures := 0; ; {
		status, err := l.callOnce(ctx, method, path, contentType, body, result)
		if status == 0 {
			failures++
		}
		if status != 0 && status != http.StatusServiceUnavailable || failures == nodeAttemptsMax || ctx.Err() != nil {
			return err
		}
		l.sayWaiting("Waiting: %s", err)
		select {
		case <-ctx.Done():
		case <-time.After(l.watchInterval / 4):
		}
	}
}

// callOnce returns the status 0 if there is no response.
func (l *lateClient) callOnce(ctx context.Context, method, path, contentType string, body []byte, result any) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*answerTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, l.node.base+path, bytes.NewReader(body))
	if err != nil {
		return http.StatusBadRequest, err
	}
	request.Header.Set("Content-Type", contentType)
	response, err := l.node.http.Do(request)
	if err != nil {
		return 0, l.node.explainError(err)
	}
	defer response.Body.Close()
	content, err := io.ReadAll(io.LimitReader(response.Body, answerBytesMax))
	switch {
	case err != nil:
		return 0, l.node.explainError(err)
	case response.StatusCode == http.StatusNotFound && !json.Valid(content):
		return response.StatusCode, errors.New("the cluster does not take refills yet: upgrade all nodes")
	case response.StatusCode != http.StatusOK:
		return response.StatusCode, errorFromAnswer(response, content)
	}
	return response.StatusCode, json.Unmarshal(content, result)
}

func (l *lateClient) post(path string, command, result any) error {
	body, err := json.Marshal(command)
	if err != nil {
		return err
	}
	return l.call(l.ctx, http.MethodPost, path, "application/json", body, result)
}

func (l *lateClient) readDestination() (api.LateDestination, error) {
	var status api.LateStatus
	if err := l.call(l.ctx, http.MethodGet, api.LatePath, "", nil, &status); err != nil {
		return api.LateDestination{}, err
	}
	if status.Unavailable != "" {
		return api.LateDestination{}, errors.New(printable(status.Unavailable))
	}
	i := slices.IndexFunc(status.Destinations, func(d api.LateDestination) bool { return d.Name == l.destination })
	if i < 0 {
		return api.LateDestination{}, fmt.Errorf("the leader has no destination %q", l.destination)
	}
	return status.Destinations[i], nil
}

// awaitDelivery waits until the destination has all late samples. Until then a comparison would miss them again.
func (l *lateClient) awaitDelivery(situation string) error {
	began := l.now()
	var first uint64
	for {
		d, err := l.readDestination()
		if err != nil || d.WaitingSamples == 0 {
			return err
		}
		first = max(first, d.WaitingSamples)
		outlook := ""
		switch {
		case d.Paused:
			outlook = "; the destination is paused"
		case d.Error != "":
			outlook = "; " + d.Error
		case d.WaitingSamples < first:
			seconds := l.now().Sub(began).Seconds() * float64(d.WaitingSamples) / float64(first-d.WaitingSamples)
			outlook = ", " + text.About(seconds) + " left"
		}
		l.sayWaiting("%s: %s still to be delivered to %s%s", situation, text.Count(d.WaitingSamples, "sample"), l.destination, outlook)
		if err := l.pause(l.watchInterval / 8); err != nil {
			return err
		}
	}
}

// checkWindow returns an error unless the destination takes a tenant's samples of that time.
func (l *lateClient) checkWindow(tenant string, oldest time.Time) error {
	d, err := l.readDestination()
	if err != nil {
		return err
	}
	age := l.now().Sub(oldest)
	tooOld := func(reason string) error {
		return fmt.Errorf("nothing was sent: the oldest missing samples are %s old, and %s\nraise that and run this again, or "+
			"leave the older samples out with --since", text.Duration(age), reason)
	}
	if d.AgeLimitSeconds > 0 && age.Seconds() > d.AgeLimitSeconds {
		return tooOld(fmt.Sprintf("queue_config.sample_age_limit of %s is %s", l.destination, text.Seconds(d.AgeLimitSeconds)))
	}
	var check api.LateCheckResult
	if err := l.post(api.LateCheckPath, api.LateCheck{Destination: l.destination, Tenant: tenant, OldestAt: oldest}, &check); err != nil {
		return err
	}
	switch {
	case check.Verdict == api.LateRefused:
		return tooOld(printable(check.Detail))
	case check.Verdict == api.LateUnconfirmed && d.WindowSeconds != nil && age.Seconds() > *d.WindowSeconds:
		return tooOld(fmt.Sprintf("out_of_order_time_window of %s is %s", l.destination, text.Seconds(*d.WindowSeconds)))
	case check.Verdict != api.LateAccepted && check.Verdict != api.LateUnconfirmed:
		return fmt.Errorf("nothing was sent, because it is not known whether %s takes samples that are %s old: %s",
			l.destination, text.Duration(age), printable(check.Detail))
	}
	return nil
}

func (l *lateClient) send(ctx context.Context, tenant, group string, body []byte) error {
	query := url.Values{"destination": {l.destination}, "tenant": {tenant}, "group": {group}, "run": {l.run}}
	var result api.LateResult
	err := l.call(ctx, http.MethodPost, api.LatePath+"?"+query.Encode(), "application/x-protobuf", body, &result)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rejected.Rejected += result.Rejected
	l.rejected.Reason = cmp.Or(l.rejected.Reason, result.Reason)
	return err
}

// errRejected returns an error if the cluster has left out samples of bad series.
func (l *lateClient) errRejected() error {
	if l.rejected.Rejected == 0 {
		return nil
	}
	return fmt.Errorf("the cluster has rejected %s, so no gap was closed: %s", text.Count(l.rejected.Rejected, "sample"),
		printable(l.rejected.Reason))
}

// countLost returns how many samples the destination has refused or dropped so far. The last comparison takes only a
// sample of the series, and could overlook them.
func (l *lateClient) countLost() (uint64, error) {
	var doc api.Document
	err := l.call(l.ctx, http.MethodGet, "/v1/status", "", nil, &doc)
	samples := findDestination(&doc, l.destination).Samples
	lost := samples.DeadLetter
	for reason, count := range samples.Dropped {
		if !api.IsFiltered(reason) {
			lost += count
		}
	}
	return lost, err
}

func (l *lateClient) listGaps() ([]api.Gap, error) {
	var list api.GapList
	err := l.call(l.ctx, http.MethodGet, api.GapsPath, "", nil, &list)
	return list.Gaps, err
}

// closeGap tells the cluster that the destination has a period of a group, and returns how many gaps that has changed.
func (l *lateClient) closeGap(tenant, group string, p compare.Period) (int, error) {
	var effect api.GapEffect
	err := l.post(api.GapPath, api.GapChange{
		Op: "close", Tenant: tenant, Group: group, Destination: l.destination, From: time.UnixMilli(p.From), To: time.UnixMilli(p.To - 1),
	}, &effect)
	return len(effect.Gaps), err
}
