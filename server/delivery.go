package server

import (
	"log/slog"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
)

// Delivery is egress together with what its node remembers of earlier configurations. It is exported for the simulator,
// see DataPath.
type Delivery struct {
	Egress *egress.Egress

	rules *formerRules
	state *fsm.FSM
	now   func() time.Time
}

// OpenDelivery reads the former rules from c.Storage.Path, and loads the destinations of c. It sets o.LoginOf.
func OpenDelivery(c *config.Config, logger *slog.Logger, o egress.Options) (*Delivery, error) {
	rules := readFormerRules(c.Storage.Path, logger)
	o.LoginOf = rules.loginOf
	d := &Delivery{Egress: egress.New(o), rules: rules, state: o.State, now: o.Now}
	if err := rules.load(c, d.Egress.Load); err != nil {
		return nil, err
	}
	return d, nil
}

// Reload replaces the destinations of running by those of next. After an error, nothing has changed.
func (r *Delivery) Reload(running, next *config.Config) error {
	if err := r.checkMovedSeries(running, next); err != nil {
		return err
	}
	return r.rules.load(next, r.Egress.Reload)
}
