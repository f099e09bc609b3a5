package status

import (
	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
)

func addCompression(link *api.Link, c egress.Compression) {
	link.CompressionNote = c.Note
	link.BytesPerSample = c.BytesPerSample
	if c.IsCompact {
		link.Compression = config.CompressionCompact
	} else if c.Note != "" {
		link.Compression = config.CompressionAuto
	}
}
