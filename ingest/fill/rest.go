package fill

import (
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/internal/wire"
)

// Rest collects the samples that a former source has sent only through its spare paths, of scrapes that are partly in
// the log. The zero value is empty.
type Rest struct {
	requests []restOfRequest
	has      map[sampleID]bool
}

type restOfRequest struct {
	item    *standby.Item
	scraped int64
	samples []restSample
}

type restSample struct {
	wire.Reading
	hash   uint64
	series int // its index in the request
}

type sampleID struct {
	hash uint64
	time int64
}

// CollectRest adds the samples of a spare path's request to rest. Several paths may have the same samples.
func (t *Table) CollectRest(rest *Rest, b Body, source string, item *standby.Item) {
	from := t.sourceID(source)
	newest, isBelieved := b.Reached()
	if !isBelieved { // its timestamps are far in the future
		return
	}
	if rest.has == nil {
		rest.has = map[sampleID]bool{}
	}
	found := restOfRequest{item: item, scraped: newest}
	for i := range b.Series {
		if !isTracked(&b.Series[i]) {
			continue
		}
		hash := b.Hashes[i]
		t.readings = b.AppendReadings(t.readings[:0], i)
		for _, s := range t.readings {
			id := sampleID{hash, s.Time}
			// The sample is needed if the log has its scrape without it, and no other path has supplied it.
			if _, sc := t.findLacked(from, id); sc != nil && !rest.has[id] {
				rest.has[id] = true
				found.samples = append(found.samples, restSample{s, hash, i})
			}
		}
	}
	if len(found.samples) > 0 {
		rest.requests = append(rest.requests, found)
	}
}

// HoldRest holds the collected samples. It holds the buckets of a scrape only if none is then missing: a part of them
// could split a histogram that would otherwise come whole from the new source.
func (t *Table) HoldRest(rest *Rest, source string) {
	if len(rest.requests) == 0 {
		return
	}
	from := t.sourceID(source)
	t.hasSeenStandby = true
	lacksBucket := t.findScrapesThatLackBuckets(rest, from)
	for _, found := range rest.requests {
		rq := t.held.addRequest(request{item: found.item, source: from, scrapeTime: found.scraped, holds: 1})
		for _, s := range found.samples {
			r, sc := t.findLacked(from, sampleID{s.hash, s.Time})
			if sc == nil { // the log has got the sample, or has moved on, since it was collected
				continue
			}
			if r.has(isBucket) && lacksBucket[sc] { // the histogram would stay incomplete
				continue
			}
			t.recordSample(t.targetOf(r), sc, r, from, s.Reading)
			t.insertHeld(r, heldFrom(s.Reading, rq, s.series))
		}
		t.held.releaseRequest(rq)
	}
}

// findLacked returns the series and the scrape of a former source's sample, if the log has a part of that scrape but not
// the sample. Otherwise both are nil.
func (t *Table) findLacked(from sourceID, id sampleID) (*row, *scrape) {
	at := t.lookUp(id.hash)
	if at < 0 || from == 0 { // the table does not know the series, or the source
		return nil, nil
	}
	if from == t.current { // it is current again, and its requests go through Admit
		return nil, nil
	}
	r := &t.rows[at]
	sc := t.targetOf(r).find(from, id.time)
	if sc == nil || !r.has(isScraped) || !t.isMissingFrom(r, sc) {
		return nil, nil
	}
	return r, sc
}

// findScrapesThatLackBuckets returns a source's taken scrapes of which some live bucket is neither in the log nor in rest.
func (t *Table) findScrapesThatLackBuckets(rest *Rest, from sourceID) map[*scrape]bool {
	found := map[*scrape]bool{}
	for i := range t.rows {
		r := &t.rows[i]
		if !r.has(isBucket) || !r.has(isScraped) || !r.isLive() {
			continue
		}
		g := t.targetOf(r)
		// Only the scrapes after the bucket's last sample in the log can lack it.
		for k := g.search(r.last + 1); k < len(g.scrapes); k++ {
			if sc := &g.scrapes[k]; sc.source == from && t.isMissingFrom(r, sc) && !rest.has[sampleID{r.hash, sc.time}] {
				found[sc] = true
			}
		}
	}
	return found
}
