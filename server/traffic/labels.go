package traffic

import (
	"net/url"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

const (
	// A search for the label with the most values stops after labelDecodedMax decoded bytes, or at valuesBytesMax of
	// memory, where each value takes hashBytes. Its count is then a lower bound.
	labelDecodedMax = 64 << 20
	valuesBytesMax  = 12 << 20
	hashBytes       = 36
	// labelSearchesMax is the most searches, each for a different filter, that are made for one reading.
	labelSearchesMax = 16
)

// largestLabel returns the label with the most values among the series of one metric, or nil. It reads the log again
// for the series that f selects, and caches the result in the reading. After labelSearchesMax different filters, it
// returns nil for new ones.
func (m *Meter) largestLabel(r *reading, f filter) *api.TopLabel {
	r.mu.Lock()
	defer r.mu.Unlock()
	key := url.Values(f).Encode()
	if known, isKnown := r.labels[key]; isKnown || len(r.labels) >= labelSearchesMax {
		return known
	}
	var d decoder
	now := m.Now()
	count := labelCount{seen: map[uint64]bool{}, values: map[string]int{}}
	part := m.newPass(period, sampledEntriesMax, labelDecodedMax).visit(func(b *fsm.Batch) int {
		if !f.hasGroup(b.Group) || now.Sub(time.UnixMilli(b.Time)) >= period {
			return 0
		}
		size, err := d.scan(b)
		for i := 0; err == nil && i < len(d.request.Series); i++ {
			if isActive(&d.request.Series[i]) && f.has(d.readLine(b, i)) {
				count.add(d.labels)
			}
		}
		return size
	})
	r.labels[key] = count.largest(part < 1)
	return r.labels[key]
}

// labelCount counts the values of each label.
type labelCount struct {
	seen   map[uint64]bool
	values map[string]int
	bytes  int
}

// isFull reports whether the remembered label values have reached their memory limit, so that no more are counted.
func (c *labelCount) isFull() bool { return c.bytes >= valuesBytesMax }

// add counts those label values of a series that it has not seen yet, except for the metric name. It remembers only
// hashes, and stops counting at valuesBytesMax.
func (c *labelCount) add(labels []wire.Label) {
	for _, l := range labels {
		hash := xxh3.HashStringSeed(l.Value, xxh3.HashString(l.Name))
		if l.Name == "__name__" || c.seen[hash] || c.isFull() {
			continue
		}
		c.seen[hash] = true
		c.bytes += hashBytes
		if c.values[l.Name] == 0 {
			c.bytes += lineBytes + len(l.Name)
		}
		c.values[strings.Clone(l.Name)]++ // an assignment replaces the key, and the name is a part of the decoder's buffer
	}
}

// largest returns the label with the most values, or nil. Its count is marked as a lower bound if only a part of the
// entries was read (isPart), or if the memory limit was reached.
func (c *labelCount) largest(isPart bool) (found *api.TopLabel) {
	for name, values := range c.values {
		if found == nil || values > found.Values || values == found.Values && name < found.Name {
			found = &api.TopLabel{Name: name, Values: values, AtLeast: isPart || c.isFull()}
		}
	}
	return found
}
