package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/highlander-io/highlander/test/expect"
)

// failingSite is a pair of which each server fails a share of its scrapes at random. The servers assign series to shards
// independently, which is the worst case for fills.
type failingSite struct {
	largeSite
	shards  int
	failing float64
	rounds  int
}

func randomOf(server, target, round int) uint64 {
	return rand.NewPCG(uint64(server)<<32|uint64(uint32(round)), uint64(target)*0x9e3779b97f4a7c15).Uint64()
}

// timeOf returns when a server scrapes a target in a round. The second server starts a round later, so the first is current.
func (f failingSite) timeOf(server, target, round int) int64 {
	interval := f.interval.Milliseconds()
	return f.start.UnixMilli() + int64(round)*interval + int64(randomOf(server, target, -1)%uint64(interval))
}

// isGood reports whether a scrape succeeds. The first three rounds and the last two have no failures.
func (f failingSite) isGood(server, target, round int) bool {
	if round < 3 || round >= f.rounds-2 {
		return round >= server && round < f.rounds
	}
	return float64(randomOf(server, target, round)%1000) >= 1000*f.failing
}

// failingServer models Prometheus: stale markers and `up` = 0 for a failed scrape, and a queue with a deadline of 5 s.
type failingServer struct {
	site          failingSite
	number        int
	before, after [][]byte // by series of a target: its encoded labels around `instance`
	shards        []*queueShard
}

type queueShard struct {
	raw     []byte
	samples int
	sentAt  time.Time
	bodies  chan []byte
}

func encodeLabels(labels ...prompb.Label) []byte {
	return expect.Value((&prompb.TimeSeries{Labels: labels}).Marshal())
}

func newFailingServer(site failingSite, number int) *failingServer {
	s := &failingServer{site: site, number: number}
	for k := range seriesOfTarget {
		labels := seriesLabels(k, "")
		labels[4].Value = "kubernetes-pods"
		if k == 0 {
			labels = labels[:5]
			labels[0].Value = "up"
			labels[2].Value = "none"
		}
		s.before = append(s.before, encodeLabels(labels[:3]...))
		s.after = append(s.after, encodeLabels(labels[4:]...))
	}
	for range site.shards {
		s.shards = append(s.shards, &queueShard{bodies: make(chan []byte, 1<<16)}) // like a WAL, it never stops the scrapes
	}
	return s
}

// run returns when all rounds are sent, or ctx is done.
func (s *failingServer) run(ctx context.Context, to *writer) {
	var senders sync.WaitGroup
	for _, sh := range s.shards {
		senders.Go(func() {
			for body := range sh.bodies {
				to.send(ctx, body)
			}
		})
	}
	next := make([]int, s.site.targets())
	end := s.site.start.Add(time.Duration(s.site.rounds)*s.site.interval + 6*time.Second)
	for isLast := false; !isLast && sleepUntil(ctx, time.Now().Add(50*time.Millisecond)); {
		now := time.Now()
		isLast = now.After(end)
		for target := range next {
			for ; next[target] < s.site.rounds && s.site.timeOf(s.number, target, next[target]) <= now.UnixMilli(); next[target]++ {
				s.scrape(target, next[target])
			}
		}
		for _, sh := range s.shards {
			if isLast || now.Sub(sh.sentAt) >= 5*time.Second {
				sh.flush()
			}
		}
	}
	for _, sh := range s.shards {
		close(sh.bodies)
	}
	senders.Wait()
}

func (s *failingServer) scrape(target, round int) {
	if round < s.number {
		return
	}
	at := s.site.timeOf(s.number, target, round)
	instance := encodeLabels(prompb.Label{Name: "instance", Value: fmt.Sprintf("%08d:9100", target)})
	isGood := s.site.isGood(s.number, target, round)
	for k := 1; k < seriesOfTarget; k++ {
		switch {
		case isGood:
			s.add(target, k, instance, at, s.site.valueOf(target*seriesOfTarget+k, at))
		case s.site.isGood(s.number, target, round-1):
			s.add(target, k, instance, at, math.Float64frombits(value.StaleNaN))
		}
	}
	up := 0.0
	if isGood {
		up = 1
	}
	s.add(target, 0, instance, at, up)
}

func (f failingSite) valueOf(series int, at int64) float64 {
	return float64(series)*valueStep + float64(at-f.start.UnixMilli())/1000
}

func (s *failingServer) add(target, k int, instance []byte, at int64, v float64) {
	sh := s.shards[(uint64(target*seriesOfTarget+k+1)*(0x9e3779b97f4a7c15+uint64(s.number)*0x632be59bd9b4e018))>>32%uint64(len(s.shards))]
	sampleSize := 9 + 1 + protowire.SizeVarint(uint64(at))
	size := len(s.before[k]) + len(instance) + len(s.after[k]) + 2 + sampleSize
	sh.raw = binary.AppendUvarint(append(sh.raw, 0x0a), uint64(size))
	sh.raw = append(append(append(sh.raw, s.before[k]...), instance...), s.after[k]...)
	sh.raw = binary.LittleEndian.AppendUint64(append(sh.raw, 0x12, byte(sampleSize), 0x09), math.Float64bits(v))
	sh.raw = binary.AppendUvarint(append(sh.raw, 0x10), uint64(at))
	sh.samples++
	if sh.samples == seriesPerRequest {
		sh.flush()
	}
}

func (sh *queueShard) flush() {
	if sh.samples > 0 {
		sh.bodies <- snappy.Encode(nil, sh.raw)
	}
	sh.raw = sh.raw[:0]
	sh.samples = 0
	sh.sentAt = time.Now()
}
