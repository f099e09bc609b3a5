package site

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/harness"
)

func TestSendersThatAreNoPair(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	stories := map[string]func(*fleet){
		"jobs push once":                jobsPushOnce,
		"each shard keeps its proxy":    func(f *fleet) { shardsBehindProxies(f, func(shard int) int { return shard % 2 }) },
		"each request takes any proxy":  func(f *fleet) { shardsBehindProxies(f, func(int) int { return rand.IntN(2) }) },
		"target moves to the current":   func(f *fleet) { targetMoves(f, 1, 0) },
		"target moves from the current": func(f *fleet) { targetMoves(f, 0, 1) },
		"target moves between standbys": func(f *fleet) { targetMoves(f, 1, 2) },
		"130 agents":                    manyAgents,
		"named without fills":           func(f *fleet) { strangerIsDiscarded(f, true, turnFillsOff) },
		"named and pinned":              func(f *fleet) { strangerIsDiscarded(f, true, pinCurrent) },
		"unnamed without fills":         func(f *fleet) { strangerIsDiscarded(f, false, turnFillsOff) },
		"unnamed and pinned":            func(f *fleet) { strangerIsDiscarded(f, false, pinCurrent) },
	}
	trials := map[string]func(*trial){}
	for name, story := range stories {
		trials[name] = func(r *trial) { story(newFleet(r)) }
	}
	runTrials(t, trials)
}

// startAgent lets a sender write scrapes of one machine.
func (f *fleet) startAgent(s *sender, machine string, offset, every time.Duration) {
	f.repeat(offset, every, func(at time.Time) { f.write(s, f.scrape(machine, 5, at)) })
}

func (f *fleet) waitFirstSource() {
	f.WaitGroup(trialGroup, "to have a current source", func(g harness.Group) bool { return g.Current != "" })
}

func jobsPushOnce(f *fleet) {
	f.startAgent(f.newSender(0), "server", 0, fastInterval)
	f.watch(30 * time.Second)
	for job := 1; job <= 3; job++ {
		var points []harness.Point
		for table := range 10 {
			points = append(points, f.point(time.Now(), 1024, "backup_size_bytes", fmt.Sprint("job-", job), "table", fmt.Sprint(table)))
		}
		f.write(f.newSender(job), points)
		f.watch(3 * time.Second)
	}
	f.watch(2 * time.Minute)
	f.checkAllArrive()
	f.checkNoSwitchover()
	f.checkProblemsAtMost(1)
}

// shardsBehindProxies plays one server whose four shards each have a part of every scrape.
func shardsBehindProxies(f *fleet, chooseProxy func(shard int) int) {
	const shards = 4
	proxies := []*sender{f.newSender(0), f.newSender(1)}
	f.repeat(0, fastInterval, func(at time.Time) {
		var requests [shards][]harness.Point
		for n, p := range append(f.scrape("first", 14, at), f.scrape("second", 16, at.Add(-time.Second))...) {
			requests[n%shards] = append(requests[n%shards], p)
		}
		for _, shard := range rand.Perm(shards) {
			f.write(proxies[chooseProxy(shard)], requests[shard])
			f.sleep(100 * time.Millisecond)
		}
	})
	f.watch(3 * time.Minute)
	f.checkAllArrive()
	f.checkProblemsAtMost(1)
}

// targetMoves lets three agents share out nine targets, which stamp their own samples. The first agent is current.
func targetMoves(f *fleet, from, to int) {
	const agents, targets = 3, 9
	moves := time.Now().Add(100 * time.Second)
	for agent := range agents {
		s := f.newSender(agent)
		f.repeat(0, fastInterval, func(at time.Time) {
			var points []harness.Point
			for n := range targets {
				owner := n % agents
				if n == from && at.After(moves) {
					owner = to
				}
				if owner == agent {
					instance := fmt.Sprint("machine-", n)
					points = append(points, f.counterSamples(instance, 5, at.Add(-1700*time.Millisecond))...)
					points = append(points, f.reportSamples(instance, 5, at)...)
				}
			}
			f.write(s, points)
		})
		f.waitFirstSource()
		f.watch(1300 * time.Millisecond)
	}
	f.watch(time.Until(moves) + 2*time.Minute)
	f.checkAllArrive()
	f.checkProblemsAtMost(1)
}

func manyAgents(f *fleet) {
	const agents = 130
	for n := range agents {
		f.startAgent(f.newSender(n), fmt.Sprint("machine-", n), interval*time.Duration(n)/agents, interval)
	}
	f.watch(3 * time.Minute)
	f.checkAllArrive()
	f.checkGraph("count("+f.selector("up")+")", period{f.began.Add(2 * interval), time.Now()}, agents, agents)
	f.waitProblem("source_unnamed")
	f.checkProblemsAtMost(1)
}

func turnFillsOff(f *fleet) {
	f.Set("sources", "fill", false)
	f.Nodes[0].Reload()
}

func pinCurrent(f *fleet) { f.Nodes[0].Must("source", "pin", trialGroup, f.group().Current) }

// strangerIsDiscarded lets two servers with different targets write to a group that stores only its current source.
func strangerIsDiscarded(f *fleet, hasNames bool, storeOnlyCurrent func(*fleet)) {
	current, stranger := f.newSender(0), f.newSender(1)
	kind := "source_unnamed"
	if hasNames {
		current.url = namedURL(f.Nodes[0], "a")
		stranger.url = namedURL(f.Nodes[0], "b")
		kind = "sources_differ"
	}
	f.startAgent(current, "east", 0, fastInterval)
	f.waitFirstSource()
	storeOnlyCurrent(f)
	f.startAgent(stranger, "west", time.Second, fastInterval)
	f.waitProblem(kind, "not replicas", "pinned or has fill: false")
	f.watch(time.Minute)
	whole := period{f.began, f.settle()}

	rounds := int(whole.until.Sub(whole.from) / fastInterval)
	f.checkSamples(f.selector("up", `instance="east"`), whole, rounds, rounds+1)
	f.checkSamples(f.selector("up", `instance="west"`), whole, 0, 0)
	f.checkNoSwitchover()
	f.checkProblemsAtMost(1)
	c := f.readCounters().Standby
	f.report(c.Covered == 0 && total(c.Unexamined) > 0, "the stranger's samples are counted as %+v; want unexamined", c)
}
