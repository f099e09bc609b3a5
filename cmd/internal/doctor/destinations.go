package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/common/model"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/internal/compact"
	"github.com/highlander-io/highlander/internal/humanize"
)

// checkDestinations checks each destination. It must not be highlander itself, its clock must be right, and it must
// accept a new and an old sample. A new sample can make a storage refuse an older backlog. So if the backlog is old,
// only a sample of the same age is sent. If the backlog's age is unknown (mayWrite is false), no sample is sent.
func (d *doctor) checkDestinations(tenant string) {
	if len(d.config.RemoteWrite) == 0 {
		d.addFinding(api.Critical, "there is no destination: writes are rejected", "Add one under remote_write.")
	}
	for i := range d.config.RemoteWrite {
		r := &d.config.RemoteWrite[i]
		d.checkLink(r)
		isHighlander := false
		if u, err := url.Parse(r.URL); err == nil {
			var date time.Time
			date, isHighlander = d.askHealth(u.Scheme+"://"+u.Host, &r.HTTP.ProxyConfig)
			if isHighlander && d.isOwnCluster(u.Scheme+"://"+u.Host, &r.HTTP.ProxyConfig) {
				d.addFinding(api.Critical, r.Name+" is highlander itself: "+config.ShowURL(r.URL), "Give it the URL of the storage.")
				continue
			}
			d.checkClock(r.Name, date)
		}
		switch {
		case slices.Contains(d.byFlags, r.Name) && strings.Contains(r.URL, config.URLMask):
			d.addFinding(api.Warning, r.Name+" is not tested: the node does not show the secret in its URL", "Put the destination into a file.")
			continue
		case isHighlander || d.askBuffer(r, tenant).IsHighlander: // a sample would make the doctor one of its sources
			d.probeWithoutSamples(r, tenant, Finding{Fine, " is another highlander, and accepts requests; run doctor there too", ""})
			d.suggestCompact(r, tenant)
			continue
		case !d.mayWrite:
			d.probeWithoutSamples(r, tenant, Finding{api.Warning, " accepts requests; no sample was sent, because the backlog is unknown",
				"A new sample can make a storage refuse older ones. Run doctor on a running node, or add --write-samples if there is no backlog."})
		case d.backlogAge >= oldBacklog:
			d.probeForBacklog(r, tenant)
		default:
			d.probeDestination(r, tenant)
		}
		d.checkStreamDedup(r, tenant)
	}
}

// checkLink passes on what the leader has measured, unless the checked file already has a compression.
func (d *doctor) checkLink(r *config.RemoteWrite) {
	needsZstd := func(to api.DestinationStatus) bool { return to.Name == r.Name && to.NeedsZstd }
	if !r.HasCompression() && slices.ContainsFunc(d.in.Status.Destinations, needsZstd) {
		d.addFinding(api.Warning, "the link to "+r.Name+" limits delivery", api.ZstdAdvice)
	}
}

func (d *doctor) checkStreamDedup(r *config.RemoteWrite, tenant string) {
	ctx, cancel := context.WithTimeout(d.ctx, doctorTimeout)
	defer cancel()
	if flag := d.in.AskStreamDedup(ctx, r, tenant); flag != "" {
		problem, action := humanize.StreamDedup(r.Name, flag)
		d.addFinding(api.Warning, problem, action)
	}
}

// askBuffer recognizes a highlander with the destination's own credentials and CA, and behind a proxy that passes on
// only writes.
func (d *doctor) askBuffer(r *config.RemoteWrite, tenant string) egress.Buffer {
	ctx, cancel := context.WithTimeout(d.ctx, doctorTimeout)
	defer cancel()
	buffer, _ := d.in.AskBuffer(ctx, r, tenant) // the next probe reports any error
	return buffer
}

// suggestCompact is no warning, because on a fast link the saving may not be worth its CPU time.
func (d *doctor) suggestCompact(r *config.RemoteWrite, tenant string) {
	if r.Compression != config.CompressionCompact && d.askBuffer(r, tenant).Capabilities.Has(compact.Capability) {
		d.addFinding(Fine, r.Name+" supports `compression: compact`; add that to its remote_write entry to save bandwidth", "")
	}
}

// oldSample is the age of the old test sample. A storage that takes only recent samples refuses it.
const oldSample = 2 * time.Hour

// oldBacklog is the backlog age from which the doctor no longer sends a sample with the current time. After such a
// sample, a storage may refuse the backlog as too old.
const oldBacklog = 10 * time.Minute

// probeWithoutSamples tests the URL and the credentials of a destination. success is the finding to add if they work,
// without the destination's name.
func (d *doctor) probeWithoutSamples(r *config.RemoteWrite, tenant string, success Finding) {
	if _, err := d.send(r, tenant, time.Time{}); err != nil {
		d.reportFailedProbe(r, err)
		return
	}
	d.addFinding(success.Severity, r.Name+success.Text, success.Action)
}

// probeForBacklog sends a destination one sample that is as old as the oldest backlog. That shows whether the storage
// will accept the backlog. A new sample is not sent, because the storage might then refuse the backlog as too old.
func (d *doctor) probeForBacklog(r *config.RemoteWrite, tenant string) {
	switch tooOld, err := d.sendSample(r, tenant, d.backlogAge); {
	case tooOld:
		d.addFinding(api.Warning, fmt.Sprintf("%s refuses a sample as old as those waiting for delivery: %s", r.Name, err), allowOldSamples)
	case err != nil:
		d.reportFailedProbe(r, err)
	default:
		d.addFinding(Fine, r.Name+" accepts a sample as old as those waiting for delivery; newer samples are not tested yet", "")
		if window := configuredWindow(r); window == 0 {
			d.checkValidation(r, tenant)
		} else {
			d.addFinding(api.Warning, fmt.Sprintf("the out_of_order_time_window of %s is not confirmed for %s", exactly(window), r.Name),
				"That needs a new sample, which could make the storage refuse the backlog. Run doctor again after the backlog is delivered.")
		}
	}
}

// probeDestination checks that a destination accepts a new sample, and then an old one, as it must after an outage. The
// new sample comes first because an empty storage would accept a first sample of any age. If a window is configured for
// the destination, that window is tested instead of the fixed age oldSample.
func (d *doctor) probeDestination(r *config.RemoteWrite, tenant string) {
	if _, err := d.sendSample(r, tenant, 0); err != nil {
		d.reportFailedProbe(r, err)
		return
	}
	if window := configuredWindow(r); window > 0 {
		d.probeWindow(r, tenant, window)
		return
	}
	switch tooOld, err := d.sendSample(r, tenant, oldSample); {
	case tooOld:
		d.addFinding(api.Warning, fmt.Sprintf("%s accepts samples, but none that are %s old: %s", r.Name, humanize.Duration(oldSample), err),
			allowOldSamples+" Otherwise it refuses its backlog after a long outage.")
	case err != nil:
		d.addFinding(api.Warning, r.Name+" accepts samples, but fails intermittently: "+err.Error(), "")
	default:
		d.addFinding(Fine, r.Name+" accepts samples, including old ones", "")
		d.checkValidation(r, tenant)
	}
}

// checkValidation reports a storage that acknowledges samples of any age, because the other tests prove nothing there.
func (d *doctor) checkValidation(r *config.RemoteWrite, tenant string) {
	ctx, cancel := context.WithTimeout(d.ctx, 2*doctorTimeout)
	defer cancel()
	switch check, err := d.in.ProbeAnyAge(ctx, r, tenant); {
	case err != nil:
		d.addFinding(api.Warning, fmt.Sprintf("%s may acknowledge old samples without storing them: %s", r.Name, err), "")
	case check.ConfirmsAnyAge && check.KeepsOldSamples:
		d.addFinding(Fine, r.Name+" acknowledges samples before validating them, as VictoriaMetrics and vmagent do", "")
	case check.ConfirmsAnyAge:
		d.addFinding(api.Warning, r.Name+" may discard an old backlog: "+provesNothing,
			"Set out_of_order_time_window to the age up to which the storage keeps samples. "+
				"In Mimir, also set the limit enforce_out_of_order_window_on_distributor.")
	}
}

const allowOldSamples = "Allow old samples there: out_of_order_time_window in Prometheus and Mimir."

var errNoAnswer = errors.New("no response")

// sendSample sends a destination one test sample of this age. tooOld reports whether it was refused for its age.
func (d *doctor) sendSample(r *config.RemoteWrite, tenant string, age time.Duration) (tooOld bool, err error) {
	return d.send(r, tenant, time.Now().Add(-age))
}

// send sends a sample with this timestamp, or none for the zero time. tooOld reports whether the destination has
// refused the sample for its age. If the destination does not respond in time, err is errNoAnswer.
func (d *doctor) send(r *config.RemoteWrite, tenant string, at time.Time) (tooOld bool, err error) {
	ctx, cancel := context.WithTimeoutCause(d.ctx, 2*doctorTimeout, errNoAnswer)
	defer cancel()
	if tooOld, err = d.in.Probe(ctx, r, tenant, at); err != nil {
		err = cmp.Or(context.Cause(ctx), err)
	}
	return tooOld, err
}

func (d *doctor) reportFailedProbe(r *config.RemoteWrite, err error) {
	if errors.Is(err, errNoAnswer) {
		d.addFinding(api.Critical, r.Name+" is not responding", "Check that it is running, and that this machine can reach "+config.ShowURL(r.URL)+".")
		return
	}
	if errors.Is(err, egress.ErrUnsupportedProtocol) && r.ProtobufMessage != config.MessageV2 {
		d.addFinding(api.Critical, r.Name+" refuses writes: "+err.Error(),
			"If the storage accepts only remote write 2.0, set protobuf_message: "+config.MessageV2+".")
		return
	}
	action := "Check that it is running, and that its url and credentials are correct. If it requires a tenant, name one: --tenant NAME"
	if errors.Is(err, egress.ErrCompressed) {
		action = "If a gateway refuses that encoding, remove compression from the destination. " + action
	}
	d.addFinding(api.Critical, r.Name+" is unreachable or refuses writes: "+err.Error(), action)
}

// youngestSample is the age at which the search for a storage's window ends.
const youngestSample = time.Minute

// provesNothing explains the 2xx of a destination that accepts samples of any age.
const provesNothing = "it also confirms a sample that is over a year old, so its 2xx does not show what is stored"

// configuredWindow returns the out_of_order_time_window of a destination, or zero.
func configuredWindow(r *config.RemoteWrite) time.Duration {
	if r.OutOfOrderTimeWindow == nil {
		return 0
	}
	return time.Duration(*r.OutOfOrderTimeWindow)
}

// exactly formats a duration as in the configuration, at least to the minute. An age rounded to hours would claim more
// than was tested.
func exactly(d time.Duration) string {
	const day = 24 * time.Hour
	if d > 10*time.Minute {
		d = d.Round(time.Minute)
	}
	if d >= day && d%day == 0 { // the library would write 7d as 1w
		return fmt.Sprintf("%dd", d/day)
	}
	return model.Duration(d.Round(time.Second)).String()
}

// probeWindow checks that a storage accepts samples as old as its configured out_of_order_time_window says. It tests
// the nine tenths of the window that delivery relies on. The series already has a current sample, so an older sample is
// out of order and does not advance the storage's clock. After each refusal it halves the age to estimate the real
// window, so at most one old sample is stored.
func (d *doctor) probeWindow(r *config.RemoteWrite, tenant string, window time.Duration) {
	age := window - window/10
	ctx, cancel := context.WithTimeout(d.ctx, 4*doctorTimeout) // two samples
	defer cancel()
	check, err := d.in.ProbeLate(ctx, r, tenant, time.Now().Add(-age))
	if err != nil {
		d.addFinding(api.Warning, fmt.Sprintf("%s accepts samples, but its out_of_order_time_window of %s is not confirmed: %s",
			r.Name, exactly(window), err), "")
		return
	}
	if check.ConfirmsAnyAge {
		d.addFinding(api.Warning,
			fmt.Sprintf("%s accepts samples, but its out_of_order_time_window of %s is not confirmed: %s", r.Name, exactly(window), provesNothing),
			"highlander relies on this value alone. Compare it with the storage's own setting: for a vmagent, the window of the "+
				"storage behind it; for Mimir with ingest storage, the tenant's limit; for VictoriaMetrics, its retention.")
		return
	}
	if check.Refusal == "" {
		d.addFinding(Fine, fmt.Sprintf("%s accepts samples, including one that is %s old, as its out_of_order_time_window of %s says",
			r.Name, exactly(age), exactly(window)), "")
		return
	}
	accepted := "new samples"
	for age/2 >= youngestSample {
		tooOld, err := d.sendSample(r, tenant, age/2)
		if err == nil {
			accepted = fmt.Sprintf("samples that are %s old", exactly(age/2))
		}
		if !tooOld {
			break
		}
		age /= 2
	}
	severity := api.Warning
	if r.NewestFirst { // a backlog may be overtaken, and then refused
		severity = api.Critical
	}
	d.addFinding(severity, fmt.Sprintf("%s accepts %s, but none that are %s old, although out_of_order_time_window is %s: %s",
		r.Name, accepted, exactly(age), exactly(window), check.Refusal),
		"Configure that window in the storage, or set out_of_order_time_window to the storage's own value.")
}

// sourcesKeep is how long a silent source may still have samples that it has not sent.
const sourcesKeep = 3 * time.Hour

// ageOfPendingSamples returns the age of the oldest samples that are still to be delivered, by their timestamps. They
// are in a destination's backlog, or still with a group's servers, which have yet to send everything after the group's
// newest sample. A silent group stops counting once that sample is sourcesKeep old. isKnown is false if the status is
// stale, or has a backlog without a timestamp.
func ageOfPendingSamples(doc *api.Document, now time.Time) (age time.Duration, isKnown bool) {
	isKnown = !doc.Stale
	for i := range doc.Destinations {
		backlog := &doc.Destinations[i].Backlog
		age = max(age, time.Duration(backlog.OldestSeconds*float64(time.Second)))
		if !backlog.OldestSampleAt.IsZero() {
			age = max(age, now.Sub(backlog.OldestSampleAt))
		} else if backlog.Samples > 0 {
			isKnown = false
		}
	}
	for i := range doc.Groups {
		g := &doc.Groups[i]
		behind := now.Sub(g.NewestSampleAt)
		isSending := len(g.SendingSources(now)) > 0
		if !g.NewestSampleAt.IsZero() && (isSending || behind < sourcesKeep) {
			age = max(age, behind)
		}
	}
	return age, isKnown
}
