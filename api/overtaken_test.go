package api_test

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
)

func TestNewestFirstText(t *testing.T) {
	var d api.DestinationStatus
	expect.Equal(t, "nothing to say", d.NewestFirstText(), "")
	d.InOrderBecause = "the disk is full"
	expect.Equal(t, "in order", d.NewestFirstText(), "Delivery stays in order despite newest_first: the disk is full.")
	from := time.Date(2026, 3, 1, 22, 0, 0, 0, time.UTC)
	d = api.DestinationStatus{Overtaken: &api.Overtaken{Samples: 12, From: from, To: from.Add(8 * time.Hour), FreshSeconds: 2, DoneInSeconds: 40}}
	expect.Equal(t, "overtaken", d.NewestFirstText(), "New samples are sent first, and are 2s behind. "+
		"The storage is still missing 12 samples from Mar 1 22:00 to Mar 2 06:00 UTC, which will take about 40s to send.")
}
