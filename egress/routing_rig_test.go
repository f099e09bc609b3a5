package egress_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/relabel"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

// The teams, as the bits of route.teams. Each has one series.
const (
	teamA uint = 1 << iota
	teamB
	teamC
	teamD
	allTeams = teamA | teamB | teamC | teamD
)

var routedTeams = []string{"team_a", "team_b", "team_c", "team_d"}

func filterByName(action relabel.Action, regex string) *relabel.Config {
	rule := relabel.DefaultRelabelConfig
	rule.Action, rule.SourceLabels, rule.Regex = action, model.LabelNames{"__name__"}, relabel.MustNewRegexp(regex)
	return &rule
}

func keepOnly(regex string) []*relabel.Config {
	return []*relabel.Config{filterByName(relabel.Keep, regex)}
}

// route is an entry of remote_write.
type route struct {
	name        string
	teams       uint // those that it keeps
	host, token int
	place       int // counts the changes that moved series must not follow
	isRemoved   bool
}

func (r route) keeps(team int) bool { return r.teams>>team&1 == 1 }

func (r route) destination(account int, padding string) egress.Destination {
	d, id, kept := to(r.name), strconv.Itoa(account), []string{"none" + padding}
	d.URL += strings.Repeat("/", r.host) // the identity does not cover it, as with a host
	d.Headers = map[string]string{"X-Place": fmt.Sprint(account, "@", r.place)}
	d.Identity = config.Identity{Tenant: id, Account: id, Login: fmt.Sprint(id, ":", r.token)}
	d.AcceptsRepeats = config.RepeatsRefused
	d.QueueConfig.MinBackoff, d.QueueConfig.MaxBackoff = config.Duration(time.Second), config.Duration(time.Second)
	for team, name := range routedTeams {
		if r.keeps(team) {
			kept = append(kept, name)
		}
	}
	if r.teams != allTeams {
		d.WriteRelabelConfigs = keepOnly(strings.Join(kept, "|"))
	}
	return d
}

// routes is a configuration file. A route's position is its account.
type routes []route

// padding makes each rule longer.
func (file routes) destinations(padding string) (list []egress.Destination) {
	for account, r := range file {
		if !r.isRemoved {
			list = append(list, r.destination(account, padding))
		}
	}
	return list
}

type routedSample struct {
	account, team int
	at            int64
}

// router is a cluster whose storage has several accounts, all of which are down at first.
type router struct {
	*cluster
	storage *storage
	e       *egress.Egress
	stop    func()
	up      atomic.Uint64          // a bit for each account
	places  map[routedSample][]int // where each sample has arrived; storage.mu protects it
	// records is how many more changes of destinations the leader can commit.
	records atomic.Int64
}

const manyRecords = 1 << 30

func newRouter(t *testing.T, list []egress.Destination) *router {
	r := &router{cluster: newCluster(t), places: map[routedSample][]int{}, stop: func() {}}
	r.operate(&fsm.ClusterOp{FeatureLevel: fsm.FeatureLevel})
	r.storage = r.newStorage(func(w *write) answer {
		var account, place int
		if _, _ = fmt.Sscanf(w.header.Get("X-Place"), "%d@%d", &account, &place); r.up.Load()>>account&1 == 0 {
			return answer{status: http.StatusServiceUnavailable}
		}
		for _, p := range w.samples {
			team := slices.IndexFunc(routedTeams, func(name string) bool { return strings.Contains(p.series, name) })
			key := routedSample{account, team, p.t}
			r.places[key] = append(r.places[key], place)
		}
		return ok
	})
	r.elect(list, manyRecords)
	return r
}

func (r *router) Propose(ctx context.Context, entry []byte) (any, error) { // as in egress.Node
	if kind, _ := fsm.PeekKind(entry); kind == fsm.KindConfigure && r.records.Add(-1) < 0 {
		return nil, errLost
	}
	return r.cluster.Propose(ctx, entry)
}

// elect lets a node with another file lead.
func (r *router) elect(list []egress.Destination, records int64) {
	r.depose(r.stop)
	r.records.Store(records)
	r.e = r.egressWith(egress.Options{Node: r})
	expect.NoError(r.t, r.e.Load(list))
	r.stop = r.lead(r.e)
	time.Sleep(100 * time.Millisecond)
}

func (r *router) reload(list []egress.Destination) error {
	defer time.Sleep(100 * time.Millisecond)
	return r.e.Reload(list)
}

// send commits a sample of each team, and returns its time.
func (r *router) send() int64 {
	defer time.Sleep(10 * time.Millisecond)
	r.batch("", time.Now().UnixMilli(), routedTeams...)
	return time.Now().UnixMilli()
}

// recover ends the outage of all accounts, and waits for their backlogs.
func (r *router) recover(t *testing.T) {
	r.up.Store(1<<64 - 1)
	time.Sleep(time.Minute)
	for _, d := range r.state.Destinations() {
		if d.Unconfigured == 0 {
			r.drained(t, d.Name)
		}
	}
	r.stop()
}

// gapsOfMoves returns the periods in which moved series were given up.
func (r *router) gapsOfMoves() []fsm.GapRecord {
	gaps, _ := r.state.Gaps()
	return slices.DeleteFunc(gaps, func(g fsm.GapRecord) bool { return g.Cause != fsm.CauseMoved && g.Cause != egress.DroppedSkipped })
}
