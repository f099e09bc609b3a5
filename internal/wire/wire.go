package wire

// Protocol is the version of the remote-write protocol in which a body is written.
type Protocol uint8

const (
	// V1 is prometheus.WriteRequest, remote write 1.0.
	V1 Protocol = 1
	// V2 is io.prometheus.write.v2.Request, remote write 2.0.
	V2 Protocol = 2
)

// Counts are the numbers of series, samples and other items in a request, or in a part of it. MinTime and MaxTime are the oldest and newest
// time of the samples, Unix milliseconds; both are zero without samples.
type Counts struct {
	Series     uint32
	Floats     uint32
	Histograms uint32
	Exemplars  uint32
	Metadata   uint32
	Texts      uint64 // size of all texts of a 2.0 body if each is written wherever a series refers to it, as in 1.0
	MinTime    int64
	MaxTime    int64
}

// Samples returns the number of floats and histograms together, as the counters count them.
func (c Counts) Samples() uint64 { return uint64(c.Floats) + uint64(c.Histograms) }

// Add adds the counts in o to c.
func (c *Counts) Add(o *Counts) {
	if o.Floats|o.Histograms != 0 { // Samples would copy the counts, which shows in a profile
		if c.Floats|c.Histograms == 0 {
			c.MinTime, c.MaxTime = o.MinTime, o.MaxTime
		} else {
			c.MinTime, c.MaxTime = min(c.MinTime, o.MinTime), max(c.MaxTime, o.MaxTime)
		}
	}
	c.Series += o.Series
	c.Floats += o.Floats
	c.Histograms += o.Histograms
	c.Exemplars += o.Exemplars
	c.Metadata += o.Metadata
	c.Texts += o.Texts
}

// noteTime updates MinTime and MaxTime for one more sample. Call it before the sample is counted.
func (c *Counts) noteTime(t int64) {
	if c.Floats|c.Histograms == 0 {
		c.MinTime, c.MaxTime = t, t
		return
	}
	c.MinTime, c.MaxTime = min(c.MinTime, t), max(c.MaxTime, t)
}

func (p Protocol) String() string {
	switch p {
	case V1:
		return "remote write 1.0"
	case V2:
		return "remote write 2.0"
	}
	return "unknown protocol"
}

// BelievedTime returns the newest sample time. If that is above limit, perhaps one series alone is wrong, so it returns the oldest time.
// isBelieved is false if that is above limit too.
func (c Counts) BelievedTime(limit int64) (ms int64, isBelieved bool) {
	if c.MaxTime <= limit {
		return c.MaxTime, true
	}
	return c.MinTime, c.MinTime <= limit
}
