package replicas

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// serverWith returns a server with a configuration. Its first entry of remote_write is chosen.
func serverWith(t *testing.T, configuration string) *Server {
	peer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"status": "success", "data": {"yaml": %q}}`, configuration)
	}))
	defer peer.Close()
	remote := expect.Value(fetch.OpenServer(t.Context(), fetch.Endpoint{URL: peer.URL}))
	group := &Group{options: &Options{}, replica: []string{"__replica__"}}
	return &Server{Server: remote, entry: &remote.Config.RemoteWrite[0], destination: &Destination{}, group: group}
}

func TestWhichEntryLeadsToTheStorage(t *testing.T) {
	const two = `{name: old, url: "http://lts/w"}, {name: new, url: "http://n1/w?highlander_source=a"}`
	const first = `{name: n1, url: "http://n1/w?highlander_path=1"}, `
	for _, c := range []struct {
		name, entries string
		options       Options
		want          string
	}{
		{"the storage's host", two, Options{Storage: fetch.Endpoint{URL: "lts"}}, "old"},
		{"the one for a node", two, Options{Node: &Node{}}, "new"},
		{"by name", two, Options{Node: &Node{}, RemoteWrite: "old"}, "old"},
		{"by number", two, Options{RemoteWrite: "2"}, "new"},
		{"by a part of the URL", two, Options{RemoteWrite: "//n1"}, "new"},
		{"by a part of both URLs", two, Options{RemoteWrite: "/w"}, "none"},
		{"paths", first + `{url: "http://n2/w?highlander_path=2"}`, Options{}, "n1"},
		{"paths that differ", first + `{url: "http://n2/w?highlander_path=2", headers: {a: b}}`, Options{Node: &Node{}}, "none"},
	} {
		got := "none"
		if entry, err := chooseEntry(serverWith(t, "remote_write: ["+c.entries+"]").Server, &c.options); err == nil {
			got = entry.Name
		}
		expect.Equal(t, c.name, got, c.want)
	}
}

func TestWhichTenantIsReadAndWritten(t *testing.T) {
	for _, c := range []struct{ name, ofServer, ofDestination, known, flag, want string }{
		{"the server's", "team", "", "team", "", "team/shop reads team"},
		{"a trial's", "team", "trial", "team", "", "team/shop reads trial"},
		{"a gateway's", "", "", "team", "team", "team/shop reads team"},
		{"a gateway's that is not named", "", "", "team", "", "refused"},
		{"another one with the same group", "team", "", "team other", "other", "refused"},
		{"two that a destination joins", "", "all", "team other", "", "refused"},
	} {
		node := DefaultNode("lts")
		node.Destination.Plain = map[string]string{"X-Scope-OrgID": c.ofDestination}
		for tenant := range strings.FieldsSeq(c.known) {
			node.Groups = append(node.Groups, fsm.GroupID{Tenant: tenant, Name: "shop"})
		}
		s := serverWith(t, "global: {external_labels: {cluster: shop, __replica__: a}}\n"+
			"remote_write: [{headers: {X-Scope-OrgID: '"+c.ofServer+"'}}]")
		got := "refused"
		if r := expect.Value(node.routeOf(s, c.flag)); r.Refusal == "" {
			got = fmt.Sprintf("%s/%s reads %s", r.Tenant, r.Name, r.QueryTenant.Name)
		}
		expect.Equal(t, c.name, got, c.want)
	}
}

func TestWhatRulesMakeOfASeries(t *testing.T) {
	const keepsA = `{action: keep, source_labels: [__name__], regex: a}`
	for _, c := range []struct {
		rules, stored string
		dropsAll      bool
	}{
		{"", `{__name__="load", job="app"}`, false},
		{keepsA, "{}", true},
		{`{action: keep, source_labels: [pod], regex: a}`, "{}", false},
		{`{target_label: __name__, replacement: a}, ` + keepsA, `{__name__="a", job="app"}`, false},
	} {
		s := serverWith(t, "remote_write: [{write_relabel_configs: ["+c.rules+"]}]")
		series := s.SeriesOf(labels.FromStrings("__name__", "load", "job", "app", "__replica__", "a"))
		expect.Equal(t, c.rules, series.Labels.String(), c.stored)
		expect.Equal(t, c.rules+" drops the whole metric", s.DropsAll("app", "load"), c.dropsAll)
	}
}

func TestWhichSeriesHasADelay(t *testing.T) {
	steady := []compare.Sample{{T: hour - 2*minute}, {T: hour - minute}, {T: hour}}
	for _, c := range []struct {
		name        string
		series      compare.Series
		age         int64
		hasUp, want bool
	}{
		{"cAdvisor", compare.Series{Samples: steady}, 20_000, true, false},
		{"CloudWatch", compare.Series{Samples: steady}, 10 * minute, true, true},
		{"CloudWatch with its own job", compare.Series{Samples: steady}, 10 * minute, false, true},
		{"pushed once a minute", compare.Series{Samples: steady}, 50_000, false, false},
		{"ended", compare.Series{Samples: steady, NaNs: []compare.Sample{{T: hour + minute}}}, 10 * minute, true, false},
		{"a single sample", compare.Series{Samples: steady[2:]}, 10 * minute, true, false},
		{"two hours old", compare.Series{Samples: steady}, 2 * hour, true, false},
	} {
		var want compare.Delay
		if c.want {
			want = compare.Delay{Min: c.age - minute, Max: c.age + 5000}
		}
		expect.Equal(t, c.name, delayOf(&c.series, hour+c.age, c.hasUp), want)
	}
}
