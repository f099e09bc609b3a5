package store

import (
	"cmp"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/golang/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"
)

// Proxy is what a proxy in front of the storage does to X-Server-Hostname, the response header of VictoriaMetrics.
type Proxy string

// The proxies.
const (
	NoProxy     Proxy = ""
	HidesHeader Proxy = "a proxy that hides X-Server-Hostname"
	AddsHeader  Proxy = "a proxy that adds X-Server-Hostname" // as vmauth does
)

// Request is a write as the storage has read it. Remote write 2.0 is converted to 1.0.
type Request struct {
	prompb.WriteRequest
	Account      Account
	Bytes        int // as it was sent
	DecodedBytes int
	isV2         bool
}

// Samples returns the number of floats and of histograms.
func (r *Request) Samples() (floats, histograms int) {
	for i := range r.Timeseries {
		floats += len(r.Timeseries[i].Samples)
		histograms += len(r.Timeseries[i].Histograms)
	}
	return floats, histograms
}

// Receive reads a write. It responds to any other request, and to a body that it cannot read, and then returns nil.
func (s *Store) Receive(w http.ResponseWriter, r *http.Request) *Request {
	if s.IsVictoria && s.Proxy != HidesHeader || s.Proxy == AddsHeader {
		w.Header().Set("X-Server-Hostname", "storage")
	}
	switch {
	case s.IsVictoria && r.Method == http.MethodGet:
		_, _ = io.WriteString(w, "<h2>Single-node VictoriaMetrics</h2>") // the client may be gone
		return nil
	case s.IsVictoria && r.URL.Query().Has("get_vm_proto_version"):
		_, _ = io.WriteString(w, "1")
		return nil
	}
	req, err := s.decode(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return nil
	}
	return req
}

// Handle is Write for a request from Receive. It sets the headers of the response, which the caller then sends.
func (s *Store) Handle(w http.ResponseWriter, r *Request) (status int, text string) {
	if s.DecodedMax > 0 && r.DecodedBytes > s.DecodedMax {
		return cmp.Or(s.TooLarge, http.StatusRequestEntityTooLarge), ""
	}
	status, text = s.Write(r.Account, &r.WriteRequest)
	if r.isV2 && status == http.StatusNoContent {
		floats, histograms := r.Samples()
		w.Header().Set("X-Prometheus-Remote-Write-Samples-Written", strconv.Itoa(floats))
		w.Header().Set("X-Prometheus-Remote-Write-Histograms-Written", strconv.Itoa(histograms))
		w.Header().Set("X-Prometheus-Remote-Write-Exemplars-Written", "0")
	}
	return status, text
}

func (s *Store) decode(r *http.Request) (*Request, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	raw, err := decompress(body, s.IsVictoria && r.Header.Get("Content-Encoding") == "zstd")
	if err != nil {
		return nil, err
	}
	user, _, _ := r.BasicAuth()
	req := &Request{
		Account: Account{Path: r.URL.Path, User: user, Tenant: r.Header.Get("X-Scope-OrgID")},
		Bytes:   len(body), DecodedBytes: len(raw),
		isV2: s.ReadsV2 && strings.Contains(r.Header.Get("Content-Type"), "write.v2"),
	}
	if req.isV2 {
		return req, req.unmarshalV2(raw)
	}
	if err := req.Unmarshal(raw); err != nil {
		return nil, err
	}
	if s.IsVictoria {
		misreadCustomBuckets(&req.WriteRequest)
	}
	return req, nil
}

func decompress(body []byte, isZstd bool) ([]byte, error) {
	if !isZstd {
		return snappy.Decode(nil, body)
	}
	reader, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	defer reader.Close()
	return reader.DecodeAll(body, nil)
}

func (r *Request) unmarshalV2(raw []byte) error {
	var v2 writev2.Request
	if err := v2.Unmarshal(raw); err != nil {
		return err
	}
	var b labels.ScratchBuilder
	for _, in := range v2.Timeseries {
		set, err := in.ToLabels(&b, v2.Symbols)
		if err != nil {
			return err
		}
		out := prompb.TimeSeries{Labels: prompb.FromLabels(set, nil)}
		for _, m := range in.Samples {
			out.Samples = append(out.Samples, prompb.Sample{Timestamp: m.Timestamp, Value: m.Value})
		}
		for _, h := range in.Histograms {
			out.Histograms = append(out.Histograms, prompb.FromIntHistogram(h.Timestamp, h.ToIntHistogram()))
		}
		r.Timeseries = append(r.Timeseries, out)
	}
	return nil
}
