package egress

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/refusal"
	"github.com/highlander-io/highlander/fsm/wire"
)

// decodedMax bounds the decoded size of a request. The decoded size of a stretch is far below.
const decodedMax = 256 << 20

// request is one request to the destination. No two requests of a stretch share a series.
type request struct {
	tenant      *tenantPart
	protocol    wire.Protocol
	body        []byte
	samples     uint64
	batches     []batchPart // the batches from which the request is made; empty in a search, and for a dead letter
	isOneSeries bool        // halve has found that the request cannot be divided
	joined      bool        // the body was joined from those of the batches, and never decoded
	letter      string      // id of the dead letter that the request carries, if any
	answer      client.Answer

	hasKnownRefused bool // all series of the request are known to be refused

	// These fields are set by decodeBody. There is a record for each series of each batch.
	decoded *wire.Request
	records []refusal.Record
	labels  []wire.Label // reused memory for the labels of one series
}

// batchPart is the part of a batch that a request carries.
type batchPart struct {
	*batch
	series int // how many series of the batch the request has
}

// countUnconfirmedSamples counts the samples that the destination has not written, by the counts in its answer. The answer does not say
// which samples these are. So they count as dropped, and the request as delivered.
func (r *request) countUnconfirmedSamples(a *client.Answer) {
	if a.Outcome != client.Delivered && (a.Outcome != client.Refused || a.Written == 0) {
		return
	}
	missing := r.samples - min(a.Written, r.samples)
	r.tenant.mu.Lock()
	defer r.tenant.mu.Unlock()
	r.tenant.tally.dropSamples(string(cmp.Or(a.Reason, client.Other)), missing)
	r.tenant.tally.Delivered -= missing // all samples of the request are counted as delivered later, the missing ones included
	a.Outcome = client.Delivered
}

// decodeBody decodes the body, unless that is done. Samples of invalid series count as dropped. Samples that this version of highlander has
// accepted are valid.
func (r *request) decodeBody() error {
	if r.decoded != nil {
		return nil
	}
	decoded := &wire.Request{MaxStored: wire.Unbounded}
	if len(r.body) > 0 { // the body is empty if no batch could be decoded
		raw, err := wire.Decompress(nil, r.body, decodedMax)
		if err != nil {
			return err
		}
		if err := decoded.Scan(raw, r.protocol, wire.Labels{}); err != nil {
			return err
		}
	}
	found := decoded.Counts.Samples()
	if found > r.samples {
		return fmt.Errorf("%d samples were found, the headers say %d", found, r.samples)
	}
	r.tenant.tally.dropSamples(DroppedInvalid, r.samples-found)
	r.samples, r.decoded = found, decoded
	r.listRecords()
	return nil
}

// listRecords makes a record for each series of each batch. Groups, and the jobs within them, become numbers.
func (r *request) listRecords() {
	r.records = make([]refusal.Record, 0, len(r.decoded.Series))
	numbers := map[[2]string]int32{} // numbers of groups, and of jobs within a group
	number := func(group, job string) int32 {
		n, known := numbers[[2]string{group, job}]
		if !known {
			n = int32(len(numbers))
			numbers[[2]string{group, strings.Clone(job)}] = n
		}
		return n
	}
	for from, b := range r.batches {
		group := number(b.Group.Name, "")
		for range min(b.series, len(r.decoded.Series)-len(r.records)) {
			i := len(r.records)
			counts := &r.decoded.Series[i].Counts
			r.records = append(r.records, refusal.Record{
				Series: r.decoded.WrittenHash(i), Group: group, Job: number(b.Group.Name, r.labelValue(int32(i), "job")), Batch: int32(from),
				Samples: counts.Samples(), Newest: counts.MaxTime,
			})
		}
	}
}

// validRecords lists the records whose series are valid, so that they can be sent.
func (r *request) validRecords() []int32 {
	list := make([]int32, 0, len(r.records))
	for i := range r.records {
		if r.decoded.Series[i].Reason == "" {
			list = append(list, int32(i))
		}
	}
	return list
}

// withRecords returns a new request with some records of a decoded request. Several goroutines may call it.
func (r *request) withRecords(records []int32, withMetadata bool) (*request, error) {
	r.tenant.mu.Lock()
	defer r.tenant.mu.Unlock()
	parts, err := r.decoded.Parts(records, withMetadata, wire.Unbounded)
	if err != nil {
		return nil, err
	}
	if len(parts) != 1 {
		return nil, fmt.Errorf("%d series of tenant %q became %d bodies", len(records), r.tenant.name, len(parts))
	}
	return &request{tenant: r.tenant, protocol: r.protocol, body: parts[0].Body, samples: r.countSamples(records)}, nil
}

// halve divides the series of a decoded request between two requests. It returns the request itself if that has only one series.
func (r *request) halve() (halves []*request, err error) {
	var first, last []int32
	if records := r.validRecords(); len(records) > 0 {
		first, last = refusal.Search{Records: r.records}.Halve(records)
	}
	if r.isOneSeries = len(first) == 0; r.isOneSeries {
		return []*request{r}, nil
	}
	for i, records := range [][]int32{first, last} {
		half, err := r.withRecords(records, i == 0)
		if err != nil {
			return nil, err
		}
		half.hasKnownRefused = r.hasKnownRefused
		for _, n := range records {
			half.countSeriesOf(r.batches[r.records[n].Batch].batch)
		}
		halves = append(halves, half)
	}
	return halves, nil
}

// newestRecords returns the last one of the given records of each series. Records with only exemplars do not count.
func (r *request) newestRecords(records []int32) []int32 {
	newest := make(map[uint64]int32)
	for _, i := range records {
		if r.records[i].Samples > 0 {
			newest[r.records[i].Series] = i
		}
	}
	return slices.Sorted(maps.Values(newest))
}

// countSeriesOf notes that the next series of the request comes from this batch.
func (r *request) countSeriesOf(from *batch) {
	if n := len(r.batches); n == 0 || r.batches[n-1].index != from.index {
		r.batches = append(r.batches, batchPart{from, 0})
	}
	r.batches[len(r.batches)-1].series++
}

// countSamples adds up the samples of some records.
func (r *request) countSamples(records []int32) (n uint64) {
	for _, i := range records {
		n += r.records[i].Samples
	}
	return n
}

// labelValue returns the value of a label of a series. The value is a part of the decoded body, not a copy.
func (r *request) labelValue(series int32, name string) string {
	r.labels = r.decoded.Labels(int(series), r.labels[:0])
	for _, l := range r.labels {
		if l.Name == name {
			return l.Value
		}
	}
	return ""
}
