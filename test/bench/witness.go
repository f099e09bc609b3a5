package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"github.com/highlander-io/highlander/test/harness"
)

var (
	witnessSeries = flag.Int("witness.series", 0, "series of the pair in the scenario witness; 0: 80,000, and then a million")
	witnessLimit  = flag.String("witness.max-bytes", "", "storage.max_bytes of the witness; empty: 2,500 bytes for each series")
	witnessBurst  = flag.Duration("witness.burst", 30*time.Second, "how long one server sends old samples at full speed")
	witnessLive   = flag.Duration("witness.live", 2*time.Minute, "how long the pair sends in real time after that")
)

// witnessRun has two full nodes and a witness, whose storage is down.
type witnessRun struct {
	s       *harness.Stage
	site    *checkedSite
	cluster *harness.Cluster // its nodes are the leader, the follower and the witness
}

// measureWitness compares the CPU, memory and disk of a witness with a follower's, while the backlog grows.
func measureWitness(s *harness.Stage, _ options) {
	sizes := []int{80_000, 1_000_000}
	if *witnessSeries > 0 {
		sizes = []int{*witnessSeries}
	}
	for _, series := range sizes {
		limit := cmp.Or(*witnessLimit, fmt.Sprintf("%dMiB", max(series*2500>>20, 64)))
		fmt.Printf("a pair with %d series every %v; the storage is down; the witness has storage.max_bytes: %s\n",
			series, checkedInterval, limit)
		onOwnStage(s, func(s *harness.Stage) {
			r := newWitnessRun(s, series, limit)
			r.measure("a burst of old samples", *witnessBurst, time.Now().Add(-24*time.Hour), "a")
			r.measure("the pair in real time", *witnessLive, time.Now(), "a", "b")
		})
	}
	fmt.Print("aim for the witness of 80,000 series: 128 MiB of memory and 256 MiB of disk\n\n")
}

func newWitnessRun(s *harness.Stage, series int, limit string) *witnessRun {
	c := harness.NewCluster(s, 3, harness.Map{"name": "sink", "url": newRefusingSink(s).url()})
	witness := c.Nodes[2]
	witness.Set("node", "witness", true)
	witness.Set("storage", "max_bytes", limit)
	c.Start().WaitReady()
	c.MakeLeader(c.Nodes[0])
	return &witnessRun{s: s, site: newCheckedSite(series), cluster: c}
}

// measure lets the sources send their scrapes since start, and prints what each node has used meanwhile.
func (r *witnessRun) measure(title string, lasting time.Duration, start time.Time, sources ...string) {
	cpu, disk := make([]float64, len(r.cluster.Nodes)), make([]int64, len(r.cluster.Nodes))
	for i, n := range r.cluster.Nodes {
		resetPeakRSS(r.s, n.Process)
		cpu[i] = cpuSeconds(r.s, []*harness.Process{n.Process})
	}
	ctx, stop := context.WithTimeout(context.Background(), lasting)
	defer stop()
	r.site.start = start
	var servers sync.WaitGroup
	for i, source := range sources {
		to := writerOf(r.cluster, "bench", source)
		servers.Go(func() { r.send(ctx, to, time.Duration(i)*standbyDelay) })
	}
	for sleepUntil(ctx, time.Now().Add(250*time.Millisecond)) {
		for i, n := range r.cluster.Nodes {
			disk[i] = max(disk[i], sizeOfFiles(n.Dir))
		}
	}
	servers.Wait()
	backlog := r.cluster.Destination("sink").Backlog
	fmt.Printf("  %s, for %v; the backlog then has %.1f million samples in %d MiB:\n",
		title, lasting, float64(backlog.Samples)/1e6, backlog.Bytes>>20)
	fmt.Printf("    %-8s %8s %12s %12s\n", "", "cores", "peak memory", "peak disk")
	for i, role := range []string{"leader", "follower", "witness"} {
		process := []*harness.Process{r.cluster.Nodes[i].Process}
		cores := (cpuSeconds(r.s, process) - cpu[i]) / lasting.Seconds()
		fmt.Printf("    %-8s %8.3f %8d MiB %8d MiB\n", role, cores, peakRSS(r.s, process)>>20, disk[i]>>20)
	}
	printProblems(r.cluster.Status())
	if leader := r.cluster.Leader(); leader != r.cluster.Nodes[0] {
		r.s.Errorf("%s has become the leader, so the roles above are wrong; is the machine busy?", leader.ID)
	}
}

func (r *witnessRun) send(ctx context.Context, to *writer, delay time.Duration) {
	for at, body := range r.site.requests(1, delay, func(int) bool { return true }) {
		if !sleepUntil(ctx, at) {
			return
		}
		to.send(ctx, body)
	}
}

// sizeOfFiles returns the size of all files below dir. It skips files that the node deletes meanwhile.
func sizeOfFiles(dir string) (bytes int64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() {
			bytes += info.Size()
		}
		return nil
	})
	return bytes
}
