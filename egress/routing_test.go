package egress_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/relabel"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// storedAt lists the account, place and team of each copy of the samples of a time, such as "0@0:a".
func (r *router) storedAt(at int64) string {
	var list []string
	for s, places := range r.places {
		for _, place := range places {
			if s.at == at {
				list = append(list, fmt.Sprintf("%d@%d:%c", s.account, place, 'a'+s.team))
			}
		}
	}
	slices.Sort(list)
	return strings.Join(list, " ")
}

func TestWhoGetsABacklog(t *testing.T) {
	two := routes{{name: "x", teams: teamA}, {name: "y", teams: teamB}}
	wrong := routes{{name: "x"}, {name: "y", teams: teamA | teamB}}
	for name, c := range map[string]struct {
		files   []routes
		padding int
		want    string
	}{
		"a move is rolled back": {files: []routes{two, wrong, two}, want: "0@0:a 1@0:b"},
		"a team moves":          {files: []routes{two, wrong}, want: "0@0:a 1@0:b"},
		"names are exchanged": {
			files: []routes{{{name: "x", teams: allTeams}, {name: "y", teams: teamB}}, {{name: "y", teams: allTeams}, {name: "x", teams: teamB}}},
			want:  "0@0:a 0@0:b 0@0:c 0@0:d 1@0:b",
		},
		"names are renumbered": {
			files: []routes{two, {{isRemoved: true}, {name: "x", teams: teamB}, {name: "y", teams: allTeams}}}, want: "1@0:b",
		},
		"the first name returns": {
			files: []routes{two, {{isRemoved: true}, {name: "x", teams: teamB}}, two}, want: "0@0:a 1@0:b",
		},
		"an allow-list is widened":  {files: []routes{two, {two[0], {name: "y", teams: teamB | teamC}}}, want: "0@0:a 1@0:b"},
		"an allow-list is narrowed": {files: []routes{two, {two[0], {name: "y"}}}, want: "0@0:a"},
		"a change needs several commands": {
			files: []routes{
				{{name: "x", teams: teamA | teamD}, {name: "y", teams: teamB}, {name: "z"}},
				{{name: "x", teams: teamD}, {name: "y", teams: teamB | teamC}, {name: "z", teams: teamA}},
			},
			padding: 100 << 10, want: "0@0:a 0@0:d 1@0:b",
		},
	} {
		for _, isReload := range []bool{true, false} {
			run(t, fmt.Sprint(name, ", by a reload: ", isReload), func(t *testing.T) {
				padding := strings.Repeat("x", c.padding)
				r := newRouter(t, c.files[0].destinations(padding))
				time.Sleep(time.Second)
				at := r.send()
				for _, file := range c.files[1:] {
					if time.Sleep(3 * time.Second); isReload {
						expect.NoError(t, r.reload(file.destinations(padding)))
					} else {
						r.elect(file.destinations(padding), manyRecords)
					}
					r.send()
				}
				r.recover(t)
				expect.Equal(t, "stored", r.storedAt(at), c.want)
				expect.Equal(t, "gaps", len(r.gapsOfMoves()), 0)
			})
		}
	}
}

func TestTeamThatStaysAtTheFormerHostDoesNotReachTheNewOne(t *testing.T) {
	before, vendor := route{name: "lts", teams: teamA | teamB}, route{name: "lts", teams: teamA, host: 1, place: 1}
	staying := route{name: "team", teams: teamB}
	run(t, "in the same account", func(t *testing.T) {
		r := newRouter(t, routes{before}.destinations(""))
		at := r.send()
		time.Sleep(time.Minute)
		expect.NoError(t, r.reload([]egress.Destination{vendor.destination(0, ""), staying.destination(0, "")}))
		r.recover(t)
		expect.Equal(t, "stored", r.storedAt(at), "0@0:a 0@0:b")
	})
	run(t, "in an account of its own", func(t *testing.T) {
		r, next := newRouter(t, routes{before}.destinations("")), routes{vendor, staying}.destinations("")
		at := r.send()
		time.Sleep(time.Minute)
		expect.Error(t, r.reload(next), nil, "series that have moved to team")
		r.elect(next, manyRecords)
		r.recover(t)
		expect.Equal(t, "stored", r.storedAt(at), "0@1:a")
		expect.Equal(t, "gaps", len(r.gapsOfMoves()), 1)
	})
}

func TestPreviewOfNamesThatGoToOtherStorages(t *testing.T) {
	run(t, "", func(t *testing.T) {
		before := routes{{name: "x", teams: allTeams}, {name: "y", teams: allTeams, host: 1}}
		exchanged := routes{{name: "y", teams: allTeams}, {name: "x", teams: allTeams, host: 1}}.destinations("")
		r := newRouter(t, before.destinations(""))
		follower := r.egress(before.destinations("")...)
		r.send()
		expect.Equal(t, "the leader", fmt.Sprint(r.e.Preview(t.Context(), exchanged)), "{[] [] []}")
		expect.Equal(t, "x takes the place of y", fmt.Sprint(r.e.Preview(t.Context(), exchanged[1:]).Warnings),
			"[x now has the settings of another destination, so its 4 waiting samples stay undelivered, as x-former]")
		expect.NoError(t, r.reload(exchanged))
		expect.Equal(t, "a follower", fmt.Sprint(follower.Preview(t.Context(), exchanged)), "{[] [] []}")
	})
}

func TestMetricThatBecomesImportantIsSentOnce(t *testing.T) {
	run(t, "", func(t *testing.T) {
		file := func(important uint) []egress.Destination {
			first, rest := route{name: "important", teams: important}, route{name: "rest", teams: allTeams &^ important}
			return []egress.Destination{first.destination(0, ""), rest.destination(0, "")}
		}
		r := newRouter(t, file(teamA))
		at := r.send()
		expect.NoError(t, r.reload(file(teamA|teamB)))
		r.recover(t)
		expect.Equal(t, "stored", r.storedAt(at), "0@0:a 0@0:b 0@0:c 0@0:d")
	})
}

// The backlog is larger than what is searched for moved series.
func TestUserCanBeReplacedAfterASharedRuleWasExtended(t *testing.T) {
	file := func(dropped, user string) []egress.Destination {
		list := routes{{name: "x", teams: teamA}, {name: "y", teams: teamB}}.destinations("")
		for i := range list {
			list[i].WriteRelabelConfigs = append(list[i].WriteRelabelConfigs, filterByName(relabel.Drop, dropped))
			list[i].Identity = config.Identity{Account: user + list[i].Name, Login: user + list[i].Name}
		}
		return list
	}
	noise := make([]byte, 100<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	bulky := expect.Value((&prompb.WriteRequest{Timeseries: []prompb.TimeSeries{{
		Labels: labelsOf(fmt.Sprintf("%x", noise)), Samples: []prompb.Sample{{Timestamp: 1}},
	}}}).Marshal())
	run(t, "", func(t *testing.T) {
		r := newRouter(t, file("noise", "revoked"))
		at := r.send()
		for range 100 {
			r.raw("", bulky, wire.V1)
		}
		time.Sleep(time.Minute)
		expect.NoError(t, r.reload(file("noise|more", "revoked")), r.reload(file("noise|more", "new")))
		r.elect(file("noise|more", "newer"), manyRecords)
		r.recover(t)
		expect.Equal(t, "stored", r.storedAt(at), "0@0:a 1@0:b")
		expect.Equal(t, "gaps", len(r.gapsOfMoves()), 0)
	})
}

func TestEditsOfASharedAllowListNeedLittleMemory(t *testing.T) {
	expect.Slow(t)
	liveHeap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	file := func(edit int) (list []egress.Destination) {
		metrics := slices.Concat(names(fmt.Sprint("edit", edit), 1), names("node_metric_.*_total", 300), routedTeams)
		for account := range 24 {
			d := route{name: fmt.Sprint("team", account), teams: 1 << (account % 4)}.destination(account, fmt.Sprint(account))
			d.WriteRelabelConfigs = append(d.WriteRelabelConfigs, filterByName(relabel.Keep, strings.Join(metrics, "|")))
			list = append(list, d)
		}
		return list
	}
	run(t, "", func(t *testing.T) {
		r := newRouter(t, file(0))
		time.Sleep(time.Second)
		before := liveHeap()
		for edit := range 3 {
			r.send()
			expect.NoError(t, r.reload(file(1+edit)))
			time.Sleep(5 * time.Second)
		}
		grown := liveHeap() - before
		t.Logf("the live heap has grown by %d MiB", grown>>20)
		expect.Equal(t, "it has grown by under 50 MiB", grown < 50<<20, true)
		r.recover(t)
		expect.Equal(t, "samples", len(slices.Collect(maps.Keys(r.places))), 3*24)
	})
}

func TestOnlyChangesThatABacklogNeedsCountTowardsTheLimit(t *testing.T) {
	file := func(teams uint) []egress.Destination { return routes{{name: "lts", teams: teams}}.destinations("") }
	for _, isDelivered := range []bool{false, true} {
		run(t, fmt.Sprint("delivered: ", isDelivered), func(t *testing.T) {
			r := newRouter(t, file(teamA))
			r.operate(&fsm.Retention{Duration: week.Milliseconds(), MaxBytes: 1 << 30, Time: time.Now().UnixMilli()})
			r.send()
			r.stop()
			for i := range uint(fsm.ChangesMax) {
				to := fsm.Configured{Name: "lts", URL: storageURL, Entry: file(teamA | teamB*(1-i%2))[0].Entry()}
				r.operate(&fsm.Configure{Destinations: []fsm.Configured{to}})
			}
			r.send()
			if r.elect(file(teamA), manyRecords); isDelivered {
				r.recover(t)
				expect.Equal(t, "changes for a replay", len(r.state.Changes()), fsm.ChangesMax)
				expect.NoError(t, r.reload(file(teamB)))
			} else {
				expect.Error(t, r.reload(file(teamB)), fsm.ErrLimit, "1024 changes")
				expect.NoError(t, r.reload(file(teamA)))
			}
		})
	}
}
