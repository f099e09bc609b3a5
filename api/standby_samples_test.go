package api_test

import (
	"testing"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
)

// The figure grows while the link is dead, so it must not sound like a delivery.
func TestThroughputClaimsNoDelivery(t *testing.T) {
	expect.Equal(t, "text", api.Throughput{In: 200, Out: 100}.String(), "200 samples came in, 100 were kept for delivery: 50 % saved")
}
