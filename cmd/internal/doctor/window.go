package doctor

import (
	"context"
	"fmt"
	"time"

	"github.com/prometheus/common/model"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
)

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
