package problems

import (
	"strings"
	"testing"
	"time"

	promconfig "github.com/prometheus/common/config"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/test/expect"
)

// problemsOfKind returns the problems of one kind that a leader finds.
func problemsOfKind(l *Observation, kind string) (found []api.Problem) {
	for _, p := range l.FindAsLeader(l.FindOwn()) {
		if p.Kind == kind {
			found = append(found, p)
		}
	}
	return found
}

func TestSourcesThatWriteToACutOffNodeAreNotCalledStopped(t *testing.T) {
	for name, sources := range map[string][]api.SourceStatus{
		"both servers": {heard("a", 120), heard("b", 120)},
		"one server":   {heard("a", 0), heard("b", 120)},
	} {
		l := healthy()
		l.Groups[0].Sources = sources
		advice := func() string { return problemsOfKind(l, api.KindWithoutStandby)[0].Action }
		expect.Equal(t, name+", all nodes respond: "+advice(), strings.Contains(advice(), "cannot reach"), false)
		l.Members[2].Reachable = false
		expect.Equal(t, name+": "+advice(), strings.HasPrefix(advice(), "n1 cannot reach n3."), true)
	}
}

func TestDiskThatOtherFilesFillIsNotBlamedOnADestination(t *testing.T) {
	l := healthy()
	l.Disk.Full, l.Disk.TakenByOthers = "5MiB are free", true
	l.Reports["n2"] = NodeReport{Problems: []api.Problem{{
		Kind: api.KindDiskShort, Subject: "n2", Effect: api.WritesRejected, Text: diskShortText(api.WritesRejected, "n2"),
	}}}
	found := problemsOfKind(l, api.KindDiskShort)
	expect.Equal(t, "problems for two causes", len(found), 2)
	expect.Equal(t, "text", found[0].Text, "The disk of n1 is full: writes are rejected")
	expect.Equal(t, found[0].Action, strings.HasPrefix(found[0].Action, "Remove other files"), true)
}

// Releases up to 1.11.0 dropped histograms with custom buckets, and their counter stays in the state.
func TestOldCounterOfCustomBucketsIsNoProblem(t *testing.T) {
	l := healthy()
	state := []fsm.Destination{{Name: l.Destinations[0].Name, Dropped: map[string]uint64{"custom_buckets": 400}}}
	l.Drops = DropCounts(nil).Update(state, l.Now).Update(state, l.Now)
	expect.Equal(t, "problems", len(problemsOfKind(l, "samples_dropped")), 0)
}

func TestBacklogIsComparedWithTheSmallestNode(t *testing.T) {
	l := healthy()
	l.Config.Storage.MaxBytes = 62 << 30
	l.Reports["n2"] = NodeReport{LogLimit: new(int64(62<<30 - 1))}
	expect.Equal(t, "equal nodes", l.backlogText("lts"), "0 samples are waiting: 0B of 62GiB.")
	l.Reports["n3"] = NodeReport{LogLimit: new(int64(2 << 20))}
	expect.Equal(t, "a small node", l.backlogText("lts"), "0 samples are waiting: 0B of 2MiB (the limit on n3).")
}

func TestSilentGroupIsCriticalIfNoOtherWrites(t *testing.T) {
	l := healthy()
	silent := api.GroupStatus{Name: "shop", Current: "a", Sources: []api.SourceStatus{heard("a", 120), heard("b", 120)}}
	l.Groups = append(l.Groups, silent)
	p := problemsOfKind(l, api.KindWithoutStandby)[0]
	expect.Equal(t, "beside a group that writes", p.Severity, api.Warning)
	expect.Equal(t, p.Action, strings.HasPrefix(p.Action, "Check the connection"), true)
	expect.Equal(t, p.Action, strings.Contains(p.Action, "Do not restart"), true)
	l.Groups[0] = api.GroupStatus{Name: "job", Current: "a", Sources: []api.SourceStatus{heard("a", 1)}}
	l.Groups[0].Sources[0].FirstRequestAt = l.Groups[0].Sources[0].LastRequestAt
	expect.Equal(t, "beside a single push", problemsOfKind(l, api.KindWithoutStandby)[0].Severity, api.Critical)
	l.Groups = l.Groups[1:]
	expect.Equal(t, "alone", problemsOfKind(l, api.KindWithoutStandby)[0].Severity, api.Critical)
}

func TestAdviceNeverLeadsToTwoVoters(t *testing.T) {
	const witnessUUID = "fd8742a7-fe60-8c1a-b515-ea106b945555"
	advice := func(l *Observation) string { return problemsOfKind(l, "node_down")[0].Action }
	l := healthy()
	l.down(2)
	expect.Equal(t, advice(l), strings.Contains(advice(l), "replace it: start a node named n3"), true)
	l.Members[2].UUID = witnessUUID
	expect.Equal(t, advice(l), strings.Contains(advice(l), "replace it: start a witness named n3"), true)

	l.Members = append(l.Members, cluster.NodeStatus{Name: "n4", Reachable: true})
	expect.Equal(t, "n4 has no vote yet: "+advice(l), strings.Contains(advice(l), "cluster remove"), false)
	l.Members[3].Voter = true
	expect.Equal(t, "three remain: "+advice(l), strings.Contains(advice(l), "`highlander cluster remove n3`"), true)

	l.Members = l.Members[:2]
	expect.Equal(t, "n3 was removed: "+advice(l), strings.Contains(advice(l), "permanently gone, replace them"), true)
	l.Members = l.Members[:1]
	expect.Equal(t, "after a recovery: "+advice(l), strings.Contains(advice(l), "remove them from cluster.join"), true)
}

func TestForecastOfAWitnessNamesIt(t *testing.T) {
	l := healthy()
	l.Config.Storage.MaxBytes = 25 << 30
	l.Members[2].UUID = "fd8742a7-fe60-8c1a-b515-ea106b945555"
	l.Disk.TimeToFull = 7200
	l.Reports["n3"] = NodeReport{FullIn: new(600.0)}
	expect.Equal(t, "the witness fills first", l.backlogText("lts"),
		"0 samples are waiting: 0B of 25GiB, but the witness n3 will be full in 10m.")
	l.Reports["n2"] = NodeReport{FullIn: new(300.0)}
	expect.Equal(t, "a full node fills first", l.backlogText("lts"), "0 samples are waiting: 0B of 25GiB, full in 5m.")
}

// After an outage, the backlog is larger than five minutes ago, however fast the storage is.
func TestStorageIsNotCalledSlowWhileItCatchesUp(t *testing.T) {
	for name, test := range map[string]struct {
		upFor   time.Duration
		backlog uint64
		want    string
	}{
		"just back":          {time.Second, 1010, "Delivery to lts has resumed, but it is still 13m behind"},
		"the backlog drains": {time.Minute, 900, "Delivery to lts has resumed, but it is still 13m behind"},
		"the backlog grows":  {time.Minute, 1010, "The link to lts is too slow"},
		"no recent outage":   {time.Hour, 900, "The link to lts is too slow"},
	} {
		l := healthy()
		d := &l.Destinations[0]
		d.Oldest, d.Since, d.IsLinkFull = 13*time.Minute, l.Now.Add(-test.upFor), true
		l.Registered["lts"] = fsm.Destination{Name: "lts", Backlog: fsm.Backlog{Samples: test.backlog}}
		l.Past.Backlogs = map[string][]Point{"lts": {
			{At: l.Now.Add(-time.Hour / 2), Samples: 2000},
			{At: l.Now.Add(-behindAfter), Samples: 600},
			{At: l.Now.Add(-50 * time.Second), Samples: 1000},
		}}
		got := problemsOfKind(l, "destination_behind")[0].Text
		expect.Equal(t, name+": "+got, strings.HasPrefix(got, test.want), true)
	}
}

func TestZstdIsTheFirstAdviceForASlowLink(t *testing.T) {
	for _, needsZstd := range []bool{true, false} {
		l := healthy()
		d := &l.Destinations[0]
		d.Oldest, d.IsLinkFull, d.NeedsZstd = time.Hour, true, needsZstd
		l.Past.Backlogs = map[string][]Point{"lts": {{At: l.Now.Add(-behindAfter)}}}
		action := problemsOfKind(l, "destination_behind")[0].Action
		expect.Equal(t, action, strings.HasPrefix(action, "Set `compression: zstd`"), needsZstd)
	}
}

func TestAdviceNamesTheRemedy(t *testing.T) {
	for _, test := range []struct {
		kind, want string
		change     func(*Observation)
	}{
		{"destination_blocked", "protobuf_message", func(l *Observation) {
			l.Destinations[0].State, l.Destinations[0].Error = egress.Blocked, "HTTP 415 Unsupported Media Type"
		}},
		{"destination_down", "secret has expired", func(l *Observation) {
			l.Destinations[0].State, l.Destinations[0].Error = egress.Retrying, "oauth2: invalid_client"
			l.Config.RemoteWrite = []config.RemoteWrite{{Name: "lts"}}
			l.Config.RemoteWrite[0].HTTP.OAuth2 = &promconfig.OAuth2{}
		}},
		{"destination_behind", "`highlander top`, and drop series", func(l *Observation) {
			l.Destinations[0].Oldest, l.Destinations[0].IsLinkFull = time.Hour, true
			l.Past.Backlogs = map[string][]Point{"lts": {{At: l.Now.Add(-behindAfter)}}}
		}},
		{"series_merged", "federate from only one", func(l *Observation) {
			l.MergedSeries = map[fsm.GroupID]ingest.MergedSeries{{Name: "prod"}: {Source: "a", Values: []string{"0", "1"}}}
		}},
	} {
		l := healthy()
		test.change(l)
		action := problemsOfKind(l, test.kind)[0].Action
		expect.Equal(t, action, strings.Contains(action, test.want), true)
	}
}
