package status

import (
	"testing"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
)

// A new leader has not heard every source yet. For such a source it shows the weight that an operator has set, and not an older one from
// the last leader.
func TestAdminWeightIsNewerThanTheLeadersView(t *testing.T) {
	r := Reporter{deps: Deps{Ingest: new(ingest.Handler)}} // it has heard no source
	weight, id := uint64(8), fsm.GroupID{Name: "prod"}
	r.view.Store(newView([]api.GroupStatus{{Name: "prod", Sources: []api.SourceStatus{{Name: "b", State: "standby"}}}}, nil, nil))
	sources := r.SourceStatus(fsm.Group{ID: id, Sources: []fsm.Source{{Name: "b", AdminWeight: &weight}}})
	if len(sources) != 1 || sources[0].Weight != weight || sources[0].State != "standby" {
		t.Errorf("%+v, want a standby of weight %d", sources, weight)
	}
}
