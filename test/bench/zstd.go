package main

import (
	"fmt"
	"sync"
	"time"

	"github.com/highlander-io/highlander/test/badlink"
	"github.com/highlander-io/highlander/test/harness"
)

// measureZstdLive measures the bytes of live samples that go directly to VictoriaMetrics over a fast link.
func measureZstdLive(s *harness.Stage, o options) {
	harness.Binary(s)
	var done sync.WaitGroup
	for title, targets := range map[string][]harness.Map{
		"real programs": startRealTargets(s, liveSeries), "busy containers": startBusyContainers(s, liveSeries),
	} {
		done.Go(func() {
			if harness.OnStage(func(s *harness.Stage) { compareZstdBytes(s, o, title, targets) }) != 0 {
				s.Errorf("zstd failed")
			}
		})
	}
	done.Wait()
}

func compareZstdBytes(s *harness.Stage, o options, title string, targets []harness.Map) {
	names := []string{"vmagent", "snappy", "zstd"}
	uplinks, storages := make([]*uplink, len(names)), make([]*harness.VictoriaMetrics, len(names))
	for i, name := range names {
		storages[i] = harness.StartVictoriaMetrics(s)
		u := &uplink{link: badlink.Start(s, storages[i].Web, wideLink)}
		url := "http://" + u.link.Address() + "/api/v1/write"
		if name == "vmagent" {
			_, u.write = harness.StartVMAgent(s, url)
		} else {
			site := harness.NewNode(s, name, harness.Map{"name": "lts", "url": url, "compression": name})
			u.write = site.Start().WaitReady().WriteURL()
		}
		uplinks[i] = u
	}
	startSiteServer(s, targets, uplinks...)
	time.Sleep(o.link.lasting)
	for _, u := range uplinks {
		u.link.Down()
	}
	time.Sleep(2 * time.Second) // the storages finish their requests
	report := fmt.Sprintf("live samples of %s to VictoriaMetrics; TCP payload in both directions, aim 1:\n", title)
	each := make([]float64, len(names))
	for i, name := range names {
		samples := countStored(s, storages[i])
		each[i] = uplinks[i].bytes() / float64(samples)
		report += fmt.Sprintf("  %-8s %d samples, %5.2f bytes per sample, %.3f of vmagent's\n",
			name, samples, each[i], each[i]/each[0])
	}
	fmt.Print(report)
}
