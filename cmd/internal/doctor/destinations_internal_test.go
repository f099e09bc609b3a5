package doctor

import (
	"testing"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
)

func TestZstdIsAdvisedUntilTheFileHasIt(t *testing.T) {
	d := &doctor{in: &Input{Status: api.Document{Destinations: []api.DestinationStatus{
		{Name: "near"}, {Name: "far", Link: api.Link{NeedsZstd: true}},
	}}}}
	d.checkLink(&config.RemoteWrite{Name: "near"})
	d.checkLink(&config.RemoteWrite{Name: "far", Compression: config.CompressionZstd})
	d.checkLink(&config.RemoteWrite{Name: "far"})
	expect.Equal(t, "findings", len(d.found), 1)
	expect.Equal(t, "finding", d.found[0], Finding{api.Warning, "the link to far limits delivery", api.ZstdAdvice})
}
