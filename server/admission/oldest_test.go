package admission_test

import (
	"testing"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/server/admission"
	"github.com/highlander-io/highlander/test/expect"
)

func TestDestinationThatIsFurthestBehindDecidesAboutAFullLog(t *testing.T) {
	c := config.Default()
	c.RemoteWrite = []config.RemoteWrite{{Name: "main"}, {Name: "trial", WhenFull: config.DropOldest}}
	behind := func(name string, cursor uint64) fsm.Destination {
		return fsm.Destination{Name: name, Cursor: cursor, Backlog: fsm.Backlog{Entries: 1, Bytes: 100}}
	}
	for name, tt := range map[string]struct {
		destinations []fsm.Destination
		mayDrop      bool
	}{
		"the trial is behind":      {[]fsm.Destination{behind("main", 9), behind("trial", 1)}, true},
		"the main one is behind":   {[]fsm.Destination{behind("main", 1), behind("trial", 9)}, false},
		"both are":                 {[]fsm.Destination{behind("main", 1), behind("trial", 1)}, false},
		"both are, in other order": {[]fsm.Destination{behind("trial", 1), behind("main", 1)}, false},
		"none is":                  {[]fsm.Destination{{Name: "main"}, {Name: "trial"}}, false},
	} {
		expect.Equal(t, name, admission.MayDropOldest(&c, tt.destinations), tt.mayDrop)
	}
}
