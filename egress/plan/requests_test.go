package plan_test

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"text/tabwriter"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/flow"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/profile"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

var golden = flag.Bool("golden", false, "rewrite testdata/requests.txt")

// site is a row of the table: what is configured or known, and who sends.
type site struct {
	repeats, groups, option, link string
}

// event is a column of the table.
type event struct {
	name         string
	before, live int    // scrapes before the planner starts, and while it runs
	trouble      string // how the storage responds until the last scrape
}

var events = []event{
	{"healthy", 0, 8, ""}, {"503", 0, 8, "503"}, {"429", 0, 8, "429"}, {"silent", 0, 8, "silent"},
	{"short backlog", 8, 0, ""}, {"long backlog", 66, 0, ""}, {"long backlog, 503", 66, 8, "503"},
}

var groupsOf = map[string][]fsm.GroupID{
	"one": {group}, "two": {group, {Tenant: "t", Name: "h"}}, "tenants": {group, {Tenant: "u", Name: "g"}},
}

// Each cell counts the requests with a single batch (s), with joined batches (j), and with regrouped series (r). In
// parentheses are the entries that the planner had left unread when the storage recovered.
func TestRequestsForEachSettingAndEvent(t *testing.T) {
	var got strings.Builder
	table := tabwriter.NewWriter(&got, 0, 0, 2, ' ', 0)
	header := []string{"repeats", "groups", "option", "link"}
	for _, e := range events {
		header = append(header, e.name)
	}
	_, _ = fmt.Fprintln(table, strings.Join(header, "\t"))
	for _, repeats := range []string{"refused", "unknown", "accepted"} {
		for _, groups := range []string{"one", "two", "tenants"} {
			for _, option := range []string{"none", "deadline", "newest_first"} {
				for _, link := range []string{"slow", "fast"} {
					row := []string{repeats, groups, option, link}
					for _, e := range events {
						synctest.Test(t, func(t *testing.T) { row = append(row, site{repeats, groups, option, link}.requests(t, e)) })
					}
					_, _ = fmt.Fprintln(table, strings.Join(row, "\t"))
				}
			}
		}
	}
	expect.NoError(t, table.Flush())
	const file = "testdata/requests.txt"
	if *golden {
		expect.NoError(t, os.WriteFile(file, []byte(got.String()), 0o644))
	}
	want, rows := strings.Split(string(expect.Value(os.ReadFile(file))), "\n"), strings.Split(got.String(), "\n")
	expect.Equal(t, "rows", len(rows), len(want))
	for i := range min(len(rows), len(want)) {
		if !slices.Equal(strings.Fields(rows[i]), strings.Fields(want[i])) {
			t.Errorf("\n     %s\ngot  %s\nwant %s", want[0], rows[i], want[i])
		}
	}
}

func (c site) requests(t *testing.T, e event) string {
	s := newSession(t)
	switch c.repeats {
	case "unknown":
		s.deps.Repeats.Profile = profile.New(profile.Declared{})
	case "accepted":
		s.deps.Repeats.Profile = profile.New(profile.Declared{AcceptsRepeats: profile.Yes})
	}
	s.deps.IsNewestFirst = c.option == "newest_first"
	if c.option == "deadline" {
		s.deps.Deadline = 20 * time.Second
	}
	took := map[string]time.Duration{"slow": 130 * time.Millisecond, "fast": 100 * time.Microsecond}[c.link]
	s.measure(t, took)
	kinds := map[string]int{}
	s.deps.Offer = func(ctx context.Context, r *payload.Request) (uint64, error) {
		s.mu.Lock()
		kinds[kindOf(r)]++
		s.mu.Unlock()
		time.Sleep(took)
		select {
		case <-s.released:
		default:
			if e.trouble != "silent" {
				s.deps.Health.RecordFailure(r, flow.Retrying, e.trouble, e.trouble == "429")
			}
		}
		defer s.deps.Health.RecordAccepted(r, 0, true)
		return s.offer(ctx, r)
	}
	if e.trouble == "" {
		close(s.released)
	}
	noise := make([]byte, 6<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	name := fmt.Sprintf("%x", noise)
	scrape := func(times int) {
		for range times {
			for _, id := range groupsOf[c.groups] {
				s.Write(id, time.Now(), name)
				time.Sleep(3511 * time.Millisecond)
			}
		}
	}
	log := &watchedLog{Log: s.Log}
	s.deps.Log.Entries = log
	scrape(e.before)
	s.start(t)
	synctest.Wait()
	scrape(e.live)
	unread := ""
	if e.trouble != "" {
		unread = fmt.Sprintf(" (%d)", s.State.Applied()-log.reached.Load())
		close(s.released)
	}
	s.after(time.Minute)
	expect.Equal(t, "delivered", int(s.Registered().Delivered), (e.before+e.live)*len(groupsOf[c.groups]))
	var counts []string
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		counts = append(counts, fmt.Sprint(kinds[kind], kind))
	}
	return strings.Join(counts, "+") + unread
}

// measure shows the planner that a request was accepted, and how long that took.
func (s *session) measure(t *testing.T, took time.Duration) {
	r := &payload.Request{Pieces: []payload.Piece{{Account: &payload.Account{Index: 1}}}}
	queue := flow.NewGate(s.deps.Pace).NewQueue(s.deps.Lane, s.deps.Health)
	ticket := expect.Value(queue.Enter(t.Context(), r))
	queue.RecordAnswer(ticket, client.Answer{Outcome: client.Delivered, Took: took, Bytes: 64 << 10})
	queue.Leave(ticket)
	s.deps.Health.RecordAccepted(r, 0, true)
}

func kindOf(r *payload.Request) string {
	switch {
	case r.Pieces[0].IsRegrouped:
		return "r"
	case len(r.Pieces) > 1:
		return "j"
	}
	return "s"
}
