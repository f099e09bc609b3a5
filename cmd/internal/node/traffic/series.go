package traffic

import (
	"net/url"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
)

// This file counts distinct series and label values. Unlike a rate, such a count cannot be scaled up from a part of the
// log, so it is a lower bound then.

const (
	// A hash takes hashBytes in a map. Those of a reading may take three quarters of namesBytesMax.
	hashBytes = 36
	hashesMax = namesBytesMax * 3 / 4 / hashBytes
	// A series is new if the period before lacks it. That is a little longer, because requests wait to fill, and a target
	// that is scraped once a minute would look new now and then.
	earlierSpan = 2*period + 10*time.Second
	// All of that period must be read, or old series would count as new. It needs only hashes, so it may be larger.
	earlierFactor = 4
	// labelSearchesMax is how many different questions about labels one reading answers.
	labelSearchesMax = 16
)

// isActive says whether a series of a batch has more than a stale marker.
func isActive(s *wire.Series) bool {
	return s.Reason == "" && (s.Counts.Samples() > 1 || s.Counts.Samples() == 1 && !s.HasStaleMarker())
}

// groupSalt is added to the hashes of a group's series. Two tenants pay for the same series twice.
func groupSalt(id fsm.GroupID) uint64 {
	return xxh3.HashStringSeed(id.Name, xxh3.HashString(id.Tenant))
}

// addSeries counts a series for its line, unless it is known. It counts as new until findOldSeries has seen it.
func (r *reading) addSeries(hash uint64, of *amount) {
	if r.series[hash] != nil {
		return
	}
	if len(r.series) >= hashesMax {
		r.lacksSeries = true
		return
	}
	r.series[hash] = of
	r.namesBytes += hashBytes
	of.series++
	of.newSeries++
}

// findOldSeries takes the series of the period before out of the counts of new ones. It says whether those are right then.
func (m *Meter) findOldSeries(r *reading, d *decoder) (isKnown bool) {
	reachesBack := false
	var hashes []uint64
	part := m.visit(m.State.RecentStart(earlierSpan), earlierFactor*decodedMax, func(b *fsm.Batch) int {
		age := r.at.Sub(time.UnixMilli(b.Time))
		reachesBack = reachesBack || age >= 2*period
		if age < period || age >= earlierSpan || len(r.series) == 0 {
			return 0
		}
		size, err := d.scan(b)
		if err != nil {
			return size
		}
		salt := groupSalt(b.Group)
		hashes = d.request.AppendHashes(hashes[:0], wire.Labels{})
		for _, hash := range hashes {
			if of := r.series[hash+salt]; of != nil {
				of.newSeries--
				delete(r.series, hash+salt)
			}
		}
		return size
	})
	return part == 1 && reachesBack || len(r.series) == 0
}

// largestLabel returns the label with the most values among the series of one metric, or nil.
func (m *Meter) largestLabel(r *reading, f filter) *api.TopLabel {
	m.mu.Lock()
	defer m.mu.Unlock()
	key := url.Values(f).Encode()
	if known, isKnown := r.labels[key]; isKnown || len(r.labels) >= labelSearchesMax {
		return known
	}
	var d decoder
	count := labelCount{seen: map[uint64]bool{}, values: map[string]int{}}
	part := m.visitRecent(decodedMax, func(b *fsm.Batch) int {
		if !f.hasGroup(b.Group) || r.at.Sub(time.UnixMilli(b.Time)) >= period {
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

func (c *labelCount) isFull() bool { return c.bytes >= hashesMax*hashBytes }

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

func (c *labelCount) largest(isPart bool) (found *api.TopLabel) {
	for name, values := range c.values {
		if found == nil || values > found.Values || values == found.Values && name < found.Name {
			found = &api.TopLabel{Name: name, Values: values, AtLeast: isPart || c.isFull()}
		}
	}
	return found
}
