package egress_test

import (
	"cmp"
	"testing"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/test/expect"
)

// To egress, a window of zero is one that is not known, and a negative one is none.
func TestWindowOfZeroInTheFileMeansNone(t *testing.T) {
	for key, sign := range map[string]int{"": 0, ", out_of_order_time_window: 0s": -1, ", out_of_order_time_window: 1h": 1} {
		c, _, err := config.Parse([]byte("remote_write: [{name: lts, url: 'http://lts.example/w'" + key + "}]"))
		expect.NoError(t, err)
		window := egress.WindowOf(&egress.Destination{RemoteWrite: c.RemoteWrite[0]})
		expect.Equal(t, "sign of the window with"+key, cmp.Compare(window, 0), sign)
	}
}
