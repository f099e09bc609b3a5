package faults

import (
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// startUplinkRig starts a cluster whose source scrapes at an interval.
func startUplinkRig(t *testing.T, remoteTimeout string, interval time.Duration) *degradedRig {
	r := newDegradedRig(t)
	destinations := []harness.Map{r.Storage.Destination(), r.realDestination()}
	for _, d := range destinations {
		d["remote_timeout"] = remoteTimeout
	}
	r.SetDestinations(destinations...)
	r.start()
	a := r.Source("a")
	a.Step = interval
	a.Start().WaitAccepted(2)
	r.WaitArrived(realStorage)
	return r
}

func TestUplinkWithARoundTripOfElevenSecondsDelivers(t *testing.T) {
	r := startUplinkRig(t, "30s", 15*time.Second)
	r.wire.SetBetween([]string{"n1", "n2", "n3"}, []string{"lts"}, Link{Delay: 5500 * time.Millisecond})
	for range 5 {
		r.awaitDelivery(time.Now())
	}
	expect.Equal(t, "retries", expect.Value(r.n1.Metrics()).Sum("highlander_egress_retries_total"), 0)
	r.finish()
}

func TestUplinkThatIsDownCausesAHandoverBeforeALongTimeout(t *testing.T) {
	r := startUplinkRig(t, "10m", time.Second)
	r.wire.SetBetween([]string{"n1"}, []string{"lts"}, Link{Cut: true})
	r.awaitDelivery(time.Now())
	r.finish()
}

func TestUplinkOutageIsReportedAndEndsBeforeALongTimeout(t *testing.T) {
	r := startUplinkRig(t, "10m", time.Second)
	began := time.Now()
	r.wire.Split("lts")
	r.WaitDestination(realStorage, "to fail", func(d harness.Destination) bool { return d.State == "retrying" })
	t.Logf("the outage is reported after %s", time.Since(began).Round(time.Second))
	time.Sleep(45 * time.Second) // TCP's own pauses become long
	r.wire.Heal()
	r.awaitDelivery(time.Now())
	history := r.n1.Must("destination", "history", "--wide", realStorage)
	expect.Equal(t, "a hint about the MTU in "+history, strings.Contains(history, "MTU"), false)
	r.finish()
}

func TestUplinkConnectionThatHangsIsReplacedBeforeALongTimeout(t *testing.T) {
	r := startUplinkRig(t, "10m", time.Second)
	// Like a firewall that has lost its state, the storage's machine drops the packets of the present connections.
	const forget = `ss -Htn state established |
		while read -r _ _ _ peer; do ip rule add dport "${peer##*:}" blackhole; done`
	expect.NoError(t, r.real.space.Run("sh", "-c", forget))
	r.awaitDelivery(time.Now())
	r.finish()
}
