package refill

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/api/apiclient"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/verify"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// cluster makes a refill's requests to the cluster, for one destination.
type cluster struct {
	*Options
	run          string // the run's ID: makes retries idempotent, and identifies the lease
	isUnattended bool

	mu       sync.Mutex
	rejected api.LateResult
}

func newCluster(o *Options) *cluster { return &cluster{Options: o, run: rand.Text()} }

// call sends a request to the node, and decodes the response into result. While the cluster is temporarily unable to
// answer, it reports that it is waiting and retries, for up to waitMax.
func call[Result any](ctx context.Context, c *cluster, request apiclient.Request, result *Result) error {
	request.Timeout = 2 * apiclient.Timeout
	wait := c.newWait(c.Tick / 4)
	return c.Node.DoPatiently(ctx, request, result, func(reason error) error {
		return wait.pause(ctx, "Waiting: "+reason.Error())
	})
}

// readStatus returns the cluster's status. It fails if the node has no replicated state yet, because the status would
// then seem to show no backlog.
func (c *cluster) readStatus(ctx context.Context) (*api.Document, error) {
	var doc api.Document
	err := call(ctx, c, apiclient.Request{Path: "/v1/status"}, &doc)
	if err == nil && !doc.HasReplicatedState() {
		err = errors.New("this node does not know any groups and destinations yet: `highlander status` says why")
	}
	return &doc, err
}

// post sends command to the node as JSON, and decodes the response into result. It retries while the cluster is
// temporarily unable to answer.
func post[Command, Result any](ctx context.Context, c *cluster, path string, command Command, result *Result) error {
	body, err := json.Marshal(command)
	if err != nil {
		return err
	}
	return call(ctx, c, apiclient.Request{Path: path, Body: body}, result)
}

// readDestination returns the state of the destination's late samples: how many await delivery, whether delivery is
// paused or failing, and how old they may be.
func (c *cluster) readDestination(ctx context.Context) (api.LateDestination, error) {
	var status api.LateStatus
	if err := call(ctx, c, apiclient.Request{Path: api.LatePath}, &status); err != nil {
		return api.LateDestination{}, err
	}
	i := slices.IndexFunc(status.Destinations, func(d api.LateDestination) bool { return d.Name == c.Destination })
	if i < 0 {
		return api.LateDestination{}, fmt.Errorf("the leader has no destination %q", c.Destination)
	}
	return status.Destinations[i], nil
}

// awaitDelivery waits until all late samples are delivered to the destination. Until then, a comparison would report
// them as missing again. situation begins the progress message. The wait ends with an error after waitMax without
// progress, or in an unattended run after failingMax if the destination is paused or failing.
func (c *cluster) awaitDelivery(ctx context.Context, situation string) error {
	began := c.Now()
	wait := c.newWait(c.Tick / 8)
	var first, last uint64
	for {
		d, err := c.readDestination(ctx)
		if err != nil || d.WaitingSamples == 0 {
			return err
		}
		first = max(first, d.WaitingSamples)
		if d.WaitingSamples < last {
			wait.recordProgress()
		}
		last = d.WaitingSamples
		if isFailing := d.Paused || d.Error != ""; isFailing && c.isUnattended && wait.lasted() >= failingMax {
			return stopError{api.RefillAwaitsDelivery, fmt.Errorf("%s is not delivering", c.Destination)}
		}
		outlook := ""
		switch {
		case d.Paused:
			outlook = "; the destination is paused"
		case d.Error != "":
			outlook = "; " + d.Error
		case d.WaitingSamples < first:
			seconds := c.Now().Sub(began).Seconds() * float64(d.WaitingSamples) / float64(first-d.WaitingSamples)
			outlook = ", " + humanize.About(seconds) + " left"
		}
		reason := fmt.Sprintf("%s: %s still to be delivered to %s%s", situation, humanize.Count(d.WaitingSamples, "sample"),
			c.Destination, outlook)
		if err := wait.pause(ctx, reason); err != nil {
			return err
		}
	}
}

// checkWindow returns an error unless the destination accepts samples of the tenant that are as old as oldest. It
// checks sample_age_limit, and then has the cluster test the destination. If the destination confirms samples of any
// age, stored or not, the configured out_of_order_time_window decides.
func (c *cluster) checkWindow(ctx context.Context, tenant string, oldest time.Time) error {
	d, err := c.readDestination(ctx)
	if err != nil {
		return err
	}
	age := c.Now().Sub(oldest)
	tooOld := func(reason string) error {
		return stopError{api.RefillOutsideWindow, fmt.Errorf("nothing was sent: the oldest missing samples are %s old, and %s\nraise that "+
			"limit and run this again, or exclude the older samples with --since", humanize.Duration(age), reason)}
	}
	if d.AgeLimitSeconds > 0 && age.Seconds() > d.AgeLimitSeconds {
		return tooOld(fmt.Sprintf("queue_config.sample_age_limit of %s is %s", c.Destination, humanize.Seconds(d.AgeLimitSeconds)))
	}
	var check api.LateCheckResult
	if err := post(ctx, c, api.LateCheckPath, api.LateCheck{Destination: c.Destination, Tenant: tenant, OldestAt: oldest}, &check); err != nil {
		return err
	}
	switch {
	case check.Verdict == api.LateRefused:
		return tooOld(humanize.Printable(check.Detail))
	case check.Verdict == api.LateUnconfirmed && d.WindowSeconds != nil && age.Seconds() > *d.WindowSeconds:
		return tooOld(fmt.Sprintf("out_of_order_time_window of %s is %s", c.Destination, humanize.Seconds(*d.WindowSeconds)))
	case check.Verdict != api.LateAccepted && check.Verdict != api.LateUnconfirmed:
		return stopError{api.RefillAwaitsStorage, fmt.Errorf("nothing was sent, because it is not known whether %s accepts samples that "+
			"are %s old: %s", c.Destination, humanize.Duration(age), humanize.Printable(check.Detail))}
	}
	return nil
}

// send passes one remote write body to the cluster, as late samples of a group for this destination. Samples that the
// cluster rejects as invalid are not an error here, but are counted for errRejected. It may be called concurrently.
func (c *cluster) send(ctx context.Context, tenant, group string, body []byte) error {
	query := url.Values{"destination": {c.Destination}, "tenant": {tenant}, "group": {group}, "run": {c.run}}
	query.Set("leased", "true")
	var result api.LateResult
	request := apiclient.Request{Path: api.LatePath + "?" + query.Encode(), Body: body, ContentType: "application/x-protobuf"}
	err := call(ctx, c, request, &result)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rejected.Rejected += result.Rejected
	c.rejected.Reason = cmp.Or(c.rejected.Reason, result.Reason)
	return err
}

// errRejected returns an error if the cluster has rejected samples of invalid series.
func (c *cluster) errRejected() error {
	if c.rejected.Rejected == 0 {
		return nil
	}
	return fmt.Errorf("the cluster has rejected %s, so no gap was closed: %s", humanize.Count(c.rejected.Rejected, "sample"),
		humanize.Printable(c.rejected.Reason))
}

// countLost returns how many samples the destination has refused or dropped so far. Samples that were filtered out on
// purpose do not count. If the number grows during a run, refilled samples may be among them.
func (c *cluster) countLost(ctx context.Context) (uint64, error) {
	doc, err := c.readStatus(ctx)
	samples := verify.DestinationIn(doc, c.Destination).Samples
	lost := samples.DeadLetter
	for reason, count := range samples.Dropped {
		if !api.IsFiltered(reason) {
			lost += count
		}
	}
	return lost, err
}

// listGaps returns the cluster's gaps. For an unattended run, the result shows the open gaps that highlander did not
// cause as acknowledged, so that the run sends nothing for them. They may result from an operator's decision, so only
// an operator may refill them.
func (c *cluster) listGaps(ctx context.Context) ([]api.Gap, error) {
	var list api.GapList
	err := call(ctx, c, apiclient.Request{Path: api.GapsPath}, &list)
	for i := range list.Gaps {
		if gap := &list.Gaps[i]; c.isUnattended && gap.State == api.GapOpen && !gap.IsOwnFault() {
			gap.State = api.GapAcknowledged // so that not even the margins of the run reach into it
		}
	}
	return list.Gaps, err
}

// closeGap tells the cluster that the destination has the samples of a group for period p. It returns the number of
// gaps that changed.
func (c *cluster) closeGap(ctx context.Context, tenant, group string, p compare.Period) (int, error) {
	var effect api.GapEffect
	err := post(ctx, c, api.GapPath, api.GapChange{
		Op: "close", Tenant: tenant, Group: group, Destination: c.Destination, From: time.UnixMilli(p.From), To: time.UnixMilli(p.To - 1),
	}, &effect)
	return len(effect.Gaps), err
}

// holdLease waits for the lease on the plans' groups, and renews it in the background until release is called. No other
// run can write old samples to these groups in the meantime.
func (c *cluster) holdLease(ctx context.Context, plans []*verify.Plan) (release func(), err error) {
	take := api.LeaseChange{Op: api.LeaseTake, Run: c.run}
	for _, plan := range plans {
		take.Groups = append(take.Groups, fsm.GroupID{Tenant: plan.Tenant, Name: plan.Group})
	}
	if err := post(ctx, c, api.LeasePath, take, &struct{}{}); err != nil {
		return nil, err
	}
	holding, stop := context.WithCancel(ctx)
	var renewals sync.WaitGroup
	renewals.Go(func() {
		for fetch.Pause(holding, renewEvery) == nil {
			c.updateLease(holding, api.LeaseRenew)
		}
	})
	return func() {
		stop()
		renewals.Wait()
		c.updateLease(context.WithoutCancel(ctx), api.LeaseRelease)
	}, nil
}

const renewEvery = api.LeaseTerm / 5

// updateLease renews or releases the run's lease, as op says. It ignores errors: a lease that is not released expires,
// and without its lease a run's next batch is refused.
func (c *cluster) updateLease(ctx context.Context, op string) {
	ctx, cancel := context.WithTimeout(ctx, renewEvery)
	defer cancel()
	_ = post(ctx, c, api.LeasePath, api.LeaseChange{Op: op, Run: c.run}, &struct{}{})
}
