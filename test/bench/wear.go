package main

import (
	"flag"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/highlander-io/highlander/test/harness"
)

var (
	wearFileSystems = flag.String("wear.file-systems", "ext4,xfs", "the file systems in the scenario wear")
	wearWarmUp      = flag.Duration("wear.warm-up", 2*time.Minute, "how long that scenario runs before it measures")
	wearLasting     = flag.Duration("wear.lasting", 5*time.Minute, "how long that scenario measures")
)

const (
	wearSeries   = 20_000
	wearInterval = 15 * time.Second

	// writebackInterval is Linux's default for vm.dirty_expire_centisecs. The scenario writes back at this interval
	// itself, because on a machine with a longer one, short-lived files would never reach the device.
	writebackInterval = 30 * time.Second
)

// wearNode is a single node with a block device of its own.
type wearNode struct {
	name    string
	url     string
	disk    string // the node's mount point, as seen from this process
	sink    *sink
	written deviceWrites // during the measurement
}

// measureWear counts what this build and the last release write to their disks for the same requests of a real pair.
func measureWear(s *harness.Stage, _ options) {
	onOwnStage(s, func(s *harness.Stage) {
		nodes := startWearNodes(s)
		if len(nodes) == 0 {
			return
		}
		direct := newSink(s)
		urls := []string{direct.url()}
		for _, n := range nodes {
			urls = append(urls, n.url)
		}
		targets, pair := startExporters(s, wearSeries), startRelay(s, "wear", urls)
		var servers []*harness.Process
		for replica := range 2 {
			servers = append(servers, startServerWithInterval(s, replica, wearInterval, targets, pair.queue(1)))
		}
		countWrites(s, nodes, *wearWarmUp)
		took := countWrites(s, nodes, *wearLasting)
		for _, server := range servers {
			server.Kill()
		}

		sent := direct.countDistinct(s).distinct
		fmt.Printf("two Prometheus servers with %d series every %s; writes per day, extrapolated from %s:\n",
			wearSeries, wearInterval, took.Round(time.Second))
		days := took.Hours() / 24
		for _, n := range nodes {
			fmt.Printf("  %-12s %5.2f GB, %.0f flushes\n", n.name, n.written.bytes/1e9/days, n.written.flushes/days)
			checkShare(s, competitor{name: n.name, share: 0.5}, n.sink.countDistinct(s), sent)
		}
		for i := 0; i < len(nodes); i += 2 {
			own, release := nodes[i].written, nodes[i+1].written
			fmt.Printf("  %s against %s: %.2f of the bytes, %.2f of the flushes\n",
				nodes[i].name, lastRelease, own.bytes/release.bytes, own.flushes/release.flushes)
		}
		if want := 2 * wearSeries * float64(*wearWarmUp+took) / float64(wearInterval); float64(sent) < 0.85*want {
			s.Errorf("the servers sent %d samples, want %.0f: the run is too short, or the machine too busy", sent, want)
		}
	})
}

// startWearNodes starts this build and then the last release on each file system that it can mount.
func startWearNodes(s *harness.Stage) (nodes []*wearNode) {
	for fileSystem := range strings.SplitSeq(*wearFileSystems, ",") {
		own, err := startWearNode(s, fileSystem, "this", harness.Binary(s))
		if err != nil {
			fmt.Printf("the scenario wear is skipped on %s, because it needs root, loop devices and mkfs.%[1]s: %v\n",
				fileSystem, err)
			continue
		}
		release, err := startWearNode(s, fileSystem, lastRelease, harness.ReleaseBinary(s, lastReleaseCommit))
		if err != nil {
			s.Fatal(err)
		}
		nodes = append(nodes, own, release)
	}
	return nodes
}

func startWearNode(s *harness.Stage, fileSystem, name, program string) (*wearNode, error) {
	mountPoint := s.TempDir()
	prefix, err := newLoopDisk(s, fileSystem, mountPoint)
	if err != nil {
		return nil, err
	}
	to := newSink(s)
	n := harness.NewNode(s, "n1", harness.Map{"name": "sink", "url": to.url()})
	n.Program, n.Prefix = program, prefix
	n.Set("storage", "path", filepath.Join(mountPoint, "data"))
	n.Start().WaitReady()
	disk := fmt.Sprintf("/proc/%d/root%s", n.Process.PID(), mountPoint)
	return &wearNode{name: fileSystem + ", " + name, url: n.WriteURL(), disk: disk, sink: to}, nil
}

// countWrites sets each node's written to the writes of at least the given time, and returns the actual time.
func countWrites(s *harness.Stage, nodes []*wearNode, atLeast time.Duration) time.Duration {
	began, before := time.Now(), make([]deviceWrites, len(nodes))
	writeback := time.NewTicker(writebackInterval)
	defer writeback.Stop()
	for i, n := range nodes {
		before[i] = syncAndCount(s, n.disk)
	}
	for time.Since(began) < atLeast {
		<-writeback.C
		for i, n := range nodes {
			now := syncAndCount(s, n.disk)
			n.written = deviceWrites{bytes: now.bytes - before[i].bytes, flushes: now.flushes - before[i].flushes}
		}
	}
	return time.Since(began)
}
