package egress

import "github.com/highlander-io/highlander/internal/wire"

// Compression describes the requests to a destination with `compression: compact`. It is zero for other destinations, and
// until the destination has responded.
type Compression struct {
	IsCompact      bool
	Note           string  // why the compact encoding is not used, or which limit reduces its saving
	BytesPerSample float64 // of recently delivered bodies
}

func (d *delivery) describeCompression() (c Compression) {
	if !d.target.isCompact() {
		return c
	}
	c.IsCompact, c.Note = d.target.client.CompactState()
	if !c.IsCompact && c.Note == "" && d.target.protocol() == wire.V2 {
		c.Note = "remote write 2.0 requests always use Snappy; remove protobuf_message"
	}
	c.BytesPerSample = d.memory.pace.BytesPerSample()
	return c
}
