package harness

import (
	"fmt"
	"io"
	"net/http"

	"github.com/golang/snappy"
	"github.com/klauspost/compress/zstd"

	"github.com/highlander-io/highlander/test/expect"
)

// Dialect is the part of remote write that the fake storage understands.
type Dialect int

const (
	// BothProtocols reads remote write 1.0 and 2.0. Any encoding but Snappy is a fault of the sender.
	BothProtocols Dialect = iota
	// OnlyV1 responds to 2.0 and to zstd with 415.
	OnlyV1
	// Victoria is like VictoriaMetrics: it reads zstd, confirms 2.0 without storing anything, and misreads custom buckets.
	Victoria
	// HiddenVictoria is Victoria behind a proxy that passes on only writes, and removes X-Server-Hostname.
	HiddenVictoria
)

func (d Dialect) String() string {
	return [...]string{"both protocols", "only 1.0", "VictoriaMetrics", "hidden VictoriaMetrics"}[d]
}

// IsVictoria reports whether the dialect is that of VictoriaMetrics, with or without a proxy.
func (d Dialect) IsVictoria() bool { return d == Victoria || d == HiddenVictoria }

// Speak sets the storage's dialect. The default is BothProtocols.
func (l *Storage) Speak(d Dialect) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dialect = d
}

// respondsUnread responds to a request whose body the dialect does not read, and reports whether it has done so.
func (d Dialect) respondsUnread(w http.ResponseWriter, r *http.Request, got Received) bool {
	if d == Victoria {
		w.Header().Set("X-Server-Hostname", "victoria")
	}
	switch {
	case d == BothProtocols:
		return false
	case d == Victoria && r.URL.Path == "/":
		_, _ = io.WriteString(w, "Single-node VictoriaMetrics")
	case r.Method != http.MethodPost:
		http.NotFound(w, r)
	case d == OnlyV1 && (got.Protocol == 2 || got.Encoding == "zstd"):
		w.WriteHeader(http.StatusUnsupportedMediaType)
	case d.IsVictoria() && r.URL.Query().Has("get_vm_proto_version"):
		_, _ = io.WriteString(w, "1")
	case d.IsVictoria() && got.Protocol == 2:
		w.WriteHeader(http.StatusNoContent)
	default:
		return false
	}
	return true
}

var zstdReader = expect.Value(zstd.NewReader(nil))

// read returns the points that a storage of this dialect finds in a request.
func (d Dialect) read(got Received, h http.Header, body []byte) (points []Point, err error) {
	var raw []byte
	switch v, want := h.Get(version), versions[got.Protocol]; {
	case got.Encoding == "zstd" && d.IsVictoria():
		raw, err = zstdReader.DecodeAll(body, nil)
	case got.Encoding != "snappy":
		err = fmt.Errorf("Content-Encoding is %q, want snappy", got.Encoding)
	case v != want:
		err = fmt.Errorf("%s is %q, want %s", version, v, want)
	default:
		raw, err = snappy.Decode(nil, body)
	}
	if err != nil {
		return nil, err
	}
	points, err = decode(got.Protocol, raw)
	for i, p := range points {
		if p.Histogram != nil && d.IsVictoria() {
			points[i] = p.part("_bucket", p.Histogram.Count, Label{Name: "vmrange", Value: "misread"})
		}
	}
	return points, err
}
