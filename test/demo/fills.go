package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/highlander-io/highlander/test/harness"
)

// scraperNumber returns the number by which the exporter knows a server.
func scraperNumber(name string) int { return int(name[0]-'a') + 1 }

func (d *demo) current() string {
	return d.cluster.WaitGroup(group, "to have a current source", func(g harness.Group) bool { return g.Current != "" }).Current
}

func (d *demo) restartCurrent(ctx context.Context) bool {
	current := d.current()
	printLine("*** prometheus %s, the current source, restarts; the other fills the scrapes that it misses", current)
	d.servers[current].Stop()
	d.servers[current].Start()
	return d.printStatusFor(ctx, 12*time.Second)
}

func (d *demo) cutOffCurrent(ctx context.Context) bool {
	current := d.current()
	printLine("*** prometheus %s, the current source, cannot reach one target; the other fills its series", current)
	d.target.StopAnswering(scraperNumber(current))
	if !d.printStatusFor(ctx, 12*time.Second) {
		return false
	}
	printLine("*** prometheus %s reaches the target again", current)
	d.target.StopAnswering(0)
	return d.printStatusFor(ctx, 3*time.Second)
}

// reportCutOffTarget prints what VictoriaMetrics has of the target that one server could not reach.
func (d *demo) reportCutOffTarget() {
	server, up := "http://"+d.vm.Web, fmt.Sprintf(`up{instance=%q}[2h]`, d.target.Address)
	scrapes, err1 := harness.Query(server, "count_over_time("+up+")")
	good, err2 := harness.Query(server, "sum_over_time("+up+")")
	if err := errors.Join(err1, err2); err != nil || len(scrapes) != 1 || len(good) != 1 {
		d.stage.Errorf("VictoriaMetrics has %d series of the target's `up`, want 1; %v", len(scrapes), err)
		return
	}
	printLine("of the target that one server could not reach: %.0f scrapes, %.0f of them with up = 0", scrapes[0], scrapes[0]-good[0])
}
