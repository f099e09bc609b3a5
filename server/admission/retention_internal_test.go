package admission

import (
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

func TestNextRetention(t *testing.T) {
	present := fsm.Retained{From: 1, Retention: fsm.Retention{Duration: 5, MaxBytes: 1600}}
	for _, test := range []struct {
		name       string
		duration   int64
		room, want uint64
		isComplete bool
		isDue      bool
	}{
		{"a little less room", 5, 1500, 1600, true, false},
		{"a little more room", 5, 1700, 1600, true, false},
		{"less room", 5, 1499, 1499, true, true},
		{"no room, and a node is missing", 5, 0, 0, false, true},
		{"more room", 5, 1701, 1701, true, true},
		{"more room, but a node is missing", 5, 9000, 1600, false, false},
		{"another duration", 0, 9000, 1600, false, true},
	} {
		next, isDue := nextRetention(present, fsm.Retention{Duration: test.duration, MaxBytes: test.room}, test.isComplete)
		expect.Equal(t, test.name, next, fsm.Retention{Duration: test.duration, MaxBytes: test.want})
		expect.Equal(t, test.name+": due", isDue, test.isDue)
	}
	_, isDue := nextRetention(fsm.Retained{}, fsm.Retention{}, false)
	expect.Equal(t, "the first command is due", isDue, true)
}
