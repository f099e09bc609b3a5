package main

import (
	"context"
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
