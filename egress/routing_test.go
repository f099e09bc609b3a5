package egress_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/relabel"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

var routedTeams = []string{"team_a", "team_b", "team_c", "team_d"}

// route is an entry of remote_write. Its account is the key of a routes.
type route struct {
	name  string
	teams uint // a bit for each team that it keeps
	host  int
}

type routes map[int]route

func (r route) keeps(team int) bool { return r.teams>>team&1 == 1 }

func (file routes) destinations(padding string) (list []egress.Destination) {
	for account, r := range file {
		d, id, kept := to(r.name), strconv.Itoa(account), []string{"none" + padding}
		d.URL += strings.Repeat("/", r.host) // the identity does not cover it, as with a host
		d.Headers, d.Identity = map[string]string{"X-Place": fmt.Sprint(account, "@", r.host)}, config.Identity{Tenant: id, Account: id, Login: id}
		d.AcceptsRepeats, d.QueueConfig.MinBackoff, d.QueueConfig.MaxBackoff = config.RepeatsRefused, config.Duration(time.Second), config.Duration(time.Second)
		for team, name := range routedTeams {
			if r.keeps(team) {
				kept = append(kept, name)
			}
		}
		if len(kept) <= len(routedTeams) {
			rule := relabel.DefaultRelabelConfig
			rule.Action, rule.SourceLabels, rule.Regex = relabel.Keep, model.LabelNames{"__name__"}, relabel.MustNewRegexp(strings.Join(kept, "|"))
			d.WriteRelabelConfigs = []*relabel.Config{&rule}
		}
		list = append(list, d)
	}
	return list
}

// drawFile returns the file that follows some others. It leaves out changes in which a name means "this storage has moved".
func drawFile(draw *rand.Rand, files []routes) routes {
	last := files[len(files)-1]
	next := maps.Clone(last)
	edit := func() {
		for account := range len(next) {
			if r := next[account]; draw.IntN(2) == 0 {
				r.teams = draw.UintN(16)
				next[account] = r
			}
		}
	}
	switch draw.IntN(6) {
	case 0: // a rollback
		maps.Copy(next, files[draw.IntN(len(files))])
		for account, r := range next {
			r.name, r.host = last[account].name, last[account].host
			next[account] = r
		}
	case 1:
		account := draw.IntN(len(next))
		r := next[account]
		r.host++
		if next[account] = r; draw.IntN(2) == 0 {
			edit()
		}
		return next
	case 2:
		next[len(next)] = route{name: fmt.Sprint("n", len(next)), teams: draw.UintN(16)}
		edit()
	case 3:
	default:
		edit()
	}
	renamed := maps.Clone(next)
	for account, n := range draw.Perm(len(next)) {
		r := next[account]
		r.name = fmt.Sprint("n", n)
		renamed[account] = r
	}
	for a, before := range last {
		for b, after := range renamed {
			if a != b && before.name == after.name && before.teams == after.teams && before.teams != renamed[a].teams {
				return next
			}
		}
	}
	return []routes{next, renamed}[draw.IntN(2)]
}

func TestRandomFilesNeitherLeakNorLose(t *testing.T) {
	seeds, _ := strconv.Atoi(os.Getenv("ROUTING_SEEDS"))
	totals := map[string]int{}
	for seed := range uint64(max(seeds, 9)) {
		run(t, fmt.Sprint(seed), func(t *testing.T) { checkRandomFiles(t, seed, totals) })
	}
	t.Log(totals)
}

func checkRandomFiles(t *testing.T, seed uint64, totals map[string]int) {
	type sample struct {
		account, team int
		at            int64
	}
	draw, isDown, hosts := rand.New(rand.NewPCG(seed, 1)), map[int]bool{}, map[sample]int{}
	c := newCluster(t)
	c.operate(&fsm.ClusterOp{FeatureLevel: fsm.Level10})
	s := c.newStorage(func(w *write) answer {
		var account, host int
		if _, _ = fmt.Sscanf(w.header.Get("X-Place"), "%d@%d", &account, &host); isDown[account] {
			return answer{status: http.StatusServiceUnavailable}
		}
		for _, p := range w.samples {
			hosts[sample{account, slices.IndexFunc(routedTeams, func(n string) bool { return strings.Contains(p.series, n) }), p.t}] = host
		}
		return ok
	})
	padding := ""
	if seed%10 == 9 { // a change does not fit into one command
		padding = strings.Repeat("x", 70<<10)
	}
	files := []routes{{0: {name: "n0", teams: 15}, 1: {name: "n1", teams: draw.UintN(16)}}}
	e := c.egress(files[0].destinations(padding)...)
	stop, fileAt := c.lead(e), map[int64]int{}
	send := func() {
		fileAt[time.Now().UnixMilli()] = len(files) - 1
		c.batch("", time.Now().UnixMilli(), routedTeams...)
		time.Sleep(10 * time.Millisecond)
	}
	for range 10 {
		time.Sleep(7 * time.Second)
		s.mu.Lock()
		for account := range 12 {
			isDown[account] = draw.IntN(4) > 0
		}
		s.mu.Unlock()
		send()
		time.Sleep(7 * time.Second)
		next := drawFile(draw, files)
		if draw.IntN(2) == 0 {
			c.depose(stop)
			e = c.egress()
			expect.NoError(t, e.Load(next.destinations(padding)))
			stop = c.lead(e)
		} else if err := e.Reload(next.destinations(padding)); err != nil {
			expect.Error(t, err, nil, "series that have moved")
			totals["refused reloads"]++
			continue
		}
		totals["files"]++
		files = append(files, next)
		time.Sleep(100 * time.Millisecond)
		send() // before the rest of a large change is recorded
	}
	s.mu.Lock()
	clear(isDown)
	s.mu.Unlock()
	time.Sleep(time.Minute)
	last := files[len(files)-1]
	expect.Equal(t, "destinations", len(c.state.Destinations()), len(last))
	for _, r := range last {
		c.drained(t, r.name)
	}
	stop()
	gaps, _ := c.state.Gaps()
	for at, n := range fileAt {
		isListed := slices.ContainsFunc(gaps, func(g fsm.GapRecord) bool { return g.Cause == fsm.CauseMoved && g.From <= at && at <= g.To })
		for account := range last {
			for team := range routedTeams {
				then, since := files[n], files[n:]
				host, isStored := hosts[sample{account, team, at}]
				isMeant := slices.ContainsFunc(since, func(f routes) bool { return f[account].host == host && f[account].keeps(team) })
				isDropped := slices.ContainsFunc(since, func(f routes) bool {
					for other, r := range f {
						if r.keeps(team) && (other == account || !then[other].keeps(team)) {
							return false
						}
					}
					return true
				})
				switch {
				case isStored && (!then[account].keeps(team) || !isMeant):
					t.Errorf("leak: account %d gets team %d of file %d at host %d: %v", account, team, n, host, files)
				case isStored && !last[account].keeps(team):
					totals["stored, though dropped in the end"]++
				case isStored:
					totals["stored"]++
				case !then[account].keeps(team):
					totals["not meant"]++
				case isDropped:
					totals["dropped by the operator"]++
				case isListed:
					totals["in a gap"]++
				default:
					t.Errorf("loss: account %d lacks team %d of file %d: %v", account, team, n, files)
				}
			}
		}
	}
}

func TestReloadRefusesMoreChangesThanTheStateHolds(t *testing.T) {
	run(t, "paused", func(t *testing.T) {
		c := newCluster(t)
		c.operate(&fsm.ClusterOp{FeatureLevel: fsm.Level10})
		c.newStorage(func(*write) answer { return answer{status: http.StatusServiceUnavailable} })
		file := func(teams uint) []egress.Destination { return routes{0: {name: "lts", teams: teams}}.destinations("") }
		e := c.egress(file(1)...)
		stop := c.lead(e)
		time.Sleep(time.Second)
		c.batch("", 1, "team_a")
		stop()
		for i := range uint(fsm.ChangesMax) {
			to := fsm.Configured{Name: "lts", URL: storageURL, Entry: file(3 - i%2*2)[0].Entry()}
			c.operate(&fsm.Configure{Destinations: []fsm.Configured{to}})
		}
		expect.Error(t, e.Reload(file(3)), fsm.ErrLimit, "1024 changes")
		expect.NoError(t, e.Reload(file(1)))
	})
}
