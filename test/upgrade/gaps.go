package upgrade

import (
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// ListsGaps says whether a release has a list of gaps, and late batches.
func ListsGaps(commit string) bool {
	return harness.IsSince(commit, harness.Release140)
}

// WithGaps returns the name of the fixture that a release has written by FillWithGaps.
func WithGaps(commit string) string { return commit + ".gaps" }

// GapFixture describes the data directory that a release has left after FillWithGaps.
type GapFixture struct {
	Gaps      []Gap
	LateTimes []int64 // of the samples in the late batch that waits for lts
}

// Gap is an entry of `highlander gap list`.
type Gap struct {
	ID                                         int
	Group, Destination, From, To, Cause, State string
	Missing                                    []struct{ From, To string }
}

// Gaps returns the final gaps that the cluster lists.
func (s *Scenario) Gaps() []Gap {
	var list struct{ Gaps []Gap }
	expect.NoError(s.T, json.Unmarshal([]byte(s.Command("gap", "list", "--output", "json")), &list))
	return slices.DeleteFunc(list.Gaps, func(g Gap) bool { return g.ID == 0 })
}

// upAt returns a successful scrape of the one target of these scenarios.
func upAt(at time.Time) harness.Point {
	p := harness.NewPoint("__name__", "up", "instance", "app-1", "job", "app")
	p.Time = at.UnixMilli()
	p.Value = 1
	return p
}

// FillWithGaps gives a running node an open gap of group g, an acknowledged gap of archive, and a late batch that waits
// for lts, which is down. It takes most of a minute, because a gap is provisional at first.
func (s *Scenario) FillWithGaps() (fixture GapFixture) {
	n := s.Nodes[0]
	s.Archive.Down()
	for range 5 {
		s.Write(n, "g", "a", upAt(time.Now().Add(-10*time.Minute)))
		time.Sleep(time.Second) // scrapes that come all at once are an import, which has no gaps
	}
	s.Command("destination", "skip", "archive")
	s.Command("gap", "acknowledge", "--destination", "archive")
	s.Archive.Up()
	s.Write(n, "g", "a", upAt(time.Now()))
	expect.EventuallyWithin(s.T, 2*time.Minute, "two gaps", func() error {
		fixture.Gaps = s.Gaps()
		return expect.ErrorUnless(len(fixture.Gaps) == 2, "%+v", fixture.Gaps)
	})
	s.waitDelivered()

	s.Storage.Down()
	var late []harness.Point
	begin := time.Now().Add(-5 * time.Minute)
	for i := range 10 {
		p := upAt(begin.Add(time.Duration(i) * time.Second))
		late = append(late, p)
		fixture.LateTimes = append(fixture.LateTimes, p.Time)
	}
	const path = "/v1/late?destination=lts&group=g&run=1"
	status, response := Request(s.T, n, "admin", http.MethodPost, path, string(harness.EncodeV1(late)))
	expect.Equal(s.T, "status of a late batch ("+response+")", status, http.StatusOK)
	return fixture
}
