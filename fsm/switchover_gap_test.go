package fsm_test

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

func TestOnlyARecentSwitchoverKeepsAStandbyFromClosingAGap(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	ago := func(d time.Duration) int64 { return now.Add(-d).UnixMilli() }
	for name, tt := range map[string]struct {
		epoch      uint64
		currentFor time.Duration
		isDue      bool
	}{
		"a has just become the first source": {1, 5 * time.Second, true},
		"a has just taken over":              {2, 5 * time.Second, false},
		"a took over a minute ago":           {2, time.Minute, true},
	} {
		group := fsm.Group{Current: "a", Epoch: tt.epoch, Since: ago(tt.currentFor), NewestAccepted: ago(20 * time.Minute)}
		arrivals := map[string]fsm.Arrival{"a": {Last: now}, "b": {Last: now, Newest: ago(15 * time.Minute)}}
		gap, policy := fsm.Gap{Until: ago(0), Standbys: []string{"b"}}, fsm.Policy{FailoverTimeout: 15 * time.Second}
		_, isDue, _ := fsm.DecideAtGap(group, gap, arrivals, now, now.Add(-time.Hour), policy)
		expect.Equal(t, name, isDue, tt.isDue)
	}
}
