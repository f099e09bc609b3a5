package decode

import (
	"fmt"
	"strings"

	"github.com/highlander-io/highlander/internal/wire"
)

// Rejection counts the series of a request that were rejected for the same reason.
type Rejection struct {
	Reason  string
	Detail  string // error of the first series that was rejected
	Series  int
	Samples uint64
}

// partOfSeries is the reason if only an exemplar or a text of the metadata was rejected, and no sample.
const partOfSeries = ""

// Rejections has one Rejection for each reason.
type Rejections []Rejection

// Add merges n into the Rejection with the same reason, or appends it.
func (r *Rejections) Add(n Rejection) {
	for i := range *r {
		if known := &(*r)[i]; known.Reason == n.Reason {
			known.Series += n.Series
			known.Samples += n.Samples
			return
		}
	}
	*r = append(*r, n)
}

// Rejections returns the rejections of a scanned body.
func (s *Scan) Rejections() (list Rejections) {
	if s.Bad+s.Partial == 0 {
		return nil
	}
	for i := range s.Series {
		list.AddSeries(&s.Series[i])
	}
	return list
}

// AddSeries adds a series if the scan has rejected it (it has a Reason), or only an exemplar or its metadata (it has
// only a Detail). In the second case, no samples are counted as rejected.
func (r *Rejections) AddSeries(s *wire.Series) {
	switch {
	case s.Reason != "":
		r.Add(Rejection{s.Reason, s.Detail, 1, s.Counts.Samples()})
	case s.Detail != "":
		r.Add(Rejection{partOfSeries, s.Detail, 1, 0})
	}
}

// Text describes the rejected series for the response to the sender. total is the number of series in the request.
func (r Rejections) Text(total int) string {
	var text, reasons, parts string
	series, samples := 0, uint64(0)
	for i := range r {
		if r[i].Reason == partOfSeries {
			parts = fmt.Sprintf("exemplars or metadata of %d series rejected, first: %s", r[i].Series, r[i].Detail)
			continue
		}
		series += r[i].Series
		samples += r[i].Samples
		reasons += fmt.Sprintf("; %s in %d", r[i].Reason, r[i].Series)
		if r[i].Detail != "" {
			reasons += ", first: " + r[i].Detail
		}
	}
	if series > 0 {
		text = fmt.Sprintf("%d of %d series rejected (%d samples): %s", series, total, samples, strings.TrimPrefix(reasons, "; "))
		if parts != "" {
			text += "; "
		}
	}
	text += parts
	if series < total {
		text += "; the rest was accepted"
	}
	return strings.ToValidUTF8(text, "\uFFFD")
}
