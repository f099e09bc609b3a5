package refill_test

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"math"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/relabel"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"
	"github.com/prometheus/prometheus/tsdb/chunkenc"
	"go.yaml.in/yaml/v3"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// database is that of a server or of the storage.
type database struct {
	mu     sync.Mutex
	series []*compare.Series // by labels; stale markers are among the samples
}

func (d *database) find(set labels.Labels) (int, bool) {
	return slices.BinarySearchFunc(d.series, set, func(s *compare.Series, set labels.Labels) int { return labels.Compare(s.Labels, set) })
}

// add ignores a sample at a time that the series has, as Prometheus does.
func (d *database) add(set labels.Labels, sample compare.Sample) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, found := d.find(set)
	if !found {
		d.series = slices.Insert(d.series, i, &compare.Series{Labels: set})
	}
	s := d.series[i]
	if k, has := slices.BinarySearchFunc(s.Samples, sample, func(a, b compare.Sample) int { return cmp.Compare(a.T, b.T) }); !has {
		s.Samples = slices.Insert(s.Samples, k, sample)
	}
}

// between returns the samples of a series from one time to another, both included.
func (d *database) between(set labels.Labels, from, to int64) []compare.Sample {
	if i, found := d.find(set); found {
		return compare.Within(d.series[i].Samples, compare.Period{From: from, To: to + 1})
	}
	return nil
}

func (d *database) read(matchers []*labels.Matcher, from, to int64) (list []compare.Series) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range d.series {
		if samples := compare.Within(s.Samples, compare.Period{From: from, To: to + 1}); len(samples) > 0 && fetch.Matches(s.Labels, matchers) {
			list = append(list, compare.Series{Labels: s.Labels, Samples: slices.Clone(samples)})
		}
	}
	return list
}

func isMarker(s compare.Sample) bool { return value.IsStaleNaN(s.V) }

func withoutMarkers(samples []compare.Sample) []compare.Sample {
	return slices.DeleteFunc(slices.Clone(samples), isMarker)
}

func timeIn(r *http.Request, name string) int64 {
	return int64(math.Round(1000 * expect.Value(strconv.ParseFloat(r.FormValue(name), 64))))
}

func respond[T any](w http.ResponseWriter, data T) {
	fmt.Fprintf(w, `{"status":"success","data":%s}`, expect.Value(json.Marshal(data)))
}

func decodeBody(r *http.Request, unmarshal func([]byte) error) {
	if err := unmarshal(expect.Value(snappy.Decode(nil, expect.Value(io.ReadAll(r.Body))))); err != nil {
		panic(err)
	}
}

// serveServer shows a database as a Prometheus server does.
func serveServer(d *database, today settings, replica string) http.Handler {
	external := settings{external: maps.Clone(today.external)}
	external.external["__replica__"] = replica
	mux := http.NewServeMux()
	mux.HandleFunc("/api/v1/status/config", func(w http.ResponseWriter, _ *http.Request) {
		type entry struct {
			Rules        []*relabel.Config `yaml:"write_relabel_configs"`
			ConvertsNHCB bool              `yaml:"convert_nhcb_to_classic,omitempty"`
			SendsNative  bool              `yaml:"send_native_histograms"`
			Message      string            `yaml:"protobuf_message,omitempty"`
			Mode         string            `yaml:"mode,omitempty"`
		}
		entries := map[string][]entry{"remote_write": {{today.rules, today.convertsNHCB, today.sendsNative, today.message, today.mode}}}
		respond(w, map[string]string{"yaml": fmt.Sprintf("global: {external_labels: %s}\n%s",
			expect.Value(json.Marshal(external.external)), expect.Value(yaml.Marshal(entries)))})
	})
	if today.features != "" {
		mux.HandleFunc("/api/v1/status/flags", func(w http.ResponseWriter, _ *http.Request) {
			respond(w, map[string]string{"enable-feature": today.features})
		})
		mux.HandleFunc("/api/v1/metadata", func(w http.ResponseWriter, _ *http.Request) {
			families := map[string][]map[string]string{}
			for name, kind := range today.types {
				families[name] = []map[string]string{{"type": string(kind)}}
			}
			respond(w, families)
		})
	}
	mux.HandleFunc("/api/v1/label/{name}/values", func(w http.ResponseWriter, r *http.Request) {
		matchers, _ := config.ParseSelector(r.FormValue("match[]")) // without the parameter, all series match
		values := map[string]bool{}
		if len(d.read(nil, timeIn(r, "start"), timeIn(r, "end"))) > 0 { // Prometheus answers for whole blocks
			for _, s := range d.read(matchers, 0, math.MaxInt64-1) {
				values[s.Labels.Get(r.PathValue("name"))] = true
			}
		}
		delete(values, "")
		respond(w, slices.Sorted(maps.Keys(values)))
	})
	mux.HandleFunc("/api/v1/read", func(w http.ResponseWriter, r *http.Request) {
		var request prompb.ReadRequest
		decodeBody(r, request.Unmarshal)
		query := request.Queries[0]
		var matchers []*labels.Matcher
		for _, m := range query.Matchers {
			matchers = append(matchers, labels.MustNewMatcher(labels.MatchType(m.Type), m.Name, m.Value))
		}
		w.Header().Set("Content-Type", "application/x-streamed-protobuf")
		for _, s := range d.read(matchers, query.StartTimestampMs, query.EndTimestampMs) {
			w.Write(frameOf(external.apply(s.Labels), s.Samples))
		}
	})
	return mux
}

// nhcbMetric is served as a native histogram with custom buckets.
const nhcbMetric = "latency_nhcb"

func chunkOf(metric string, samples []compare.Sample) prompb.Chunk {
	if metric != nhcbMetric {
		chunk := chunkenc.NewXORChunk()
		appender := expect.Value(chunk.Appender())
		for _, s := range samples {
			appender.Append(0, s.T, s.V)
		}
		return prompb.Chunk{Type: prompb.Chunk_XOR, Data: chunk.Bytes()}
	}
	chunk := chunkenc.NewHistogramChunk()
	appender := expect.Value(chunk.Appender())
	for _, s := range samples {
		h := &histogram.Histogram{Schema: histogram.CustomBucketsSchema, CustomValues: []float64{1}, Sum: s.V}
		h.Count = 1
		h.PositiveSpans, h.PositiveBuckets = []histogram.Span{{Length: 1}}, []int64{1}
		if _, _, _, err := appender.AppendHistogram(nil, 0, s.T, h, true); err != nil {
			panic(err)
		}
	}
	return prompb.Chunk{Type: prompb.Chunk_HISTOGRAM, Data: chunk.Bytes()}
}

func frameOf(set labels.Labels, samples []compare.Sample) []byte {
	series := &prompb.ChunkedSeries{Labels: prompb.FromLabels(set, nil), Chunks: []prompb.Chunk{chunkOf(set.Get("__name__"), samples)}}
	message := expect.Value((&prompb.ChunkedReadResponse{ChunkedSeries: []*prompb.ChunkedSeries{series}}).Marshal())
	checksum := crc32.Checksum(message, crc32.MakeTable(crc32.Castagnoli))
	return slices.Concat(binary.AppendUvarint(nil, uint64(len(message))), binary.BigEndian.AppendUint32(nil, checksum), message)
}

var queryForm = regexp.MustCompile(`^(count by \(__name__\) \()?(last_over_time\()?(\{.*\})(?:\[(\w+)\])?\)*$`)

// serveStorage answers the forms of PromQL that the commands use, as Prometheus 3 does.
func serveStorage(d *database) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/api/v1/query", func(w http.ResponseWriter, r *http.Request) {
		parts, at := queryForm.FindStringSubmatch(r.FormValue("query")), timeIn(r, "time")
		isByName, isInstant := parts[1] != "", parts[4] == ""
		resultType := "matrix"
		if isInstant || parts[2] != "" {
			resultType = "vector"
		}
		reach := expect.Value(time.ParseDuration(cmp.Or(parts[4], "5m"))).Milliseconds()
		var elements []string
		for _, s := range d.read(expect.Value(config.ParseSelector(parts[3])), at-reach+1, at) {
			samples := withoutMarkers(s.Samples)
			if len(samples) == 0 || isInstant && isMarker(s.Samples[len(s.Samples)-1]) {
				continue
			}
			last := compare.Sample{T: at, V: samples[len(samples)-1].V}
			if isByName {
				s.Labels, last.V = s.Labels.MatchLabels(true, "__name__"), 1
			}
			values := `"value":` + pairsOf(last)
			if resultType == "matrix" {
				values = `"values":[` + pairsOf(samples...) + `]`
			}
			elements = append(elements, fmt.Sprintf(`{"metric":%s,%s}`, expect.Value(s.Labels.MarshalJSON()), values))
		}
		fmt.Fprintf(w, `{"status":"success","data":{"resultType":%q,"result":[%s]}}`, resultType, strings.Join(slices.Compact(elements), ","))
	})
	return mux
}

// pairsOf writes samples, whose values are whole numbers.
func pairsOf(samples ...compare.Sample) string {
	var out []byte
	for _, s := range samples {
		out = append(strconv.AppendInt(append(out, ",["...), s.T, 10), `e-3,"`...)
		out = append(strconv.AppendInt(out, int64(s.V), 10), `"]`...)
	}
	return string(out[1:])
}

// serveNode is a node that delivers late samples at once.
func serveNode(deliver func(labels.Labels, compare.Sample)) http.Handler {
	mux := http.NewServeMux()
	for route, response := range map[string]string{
		"GET /v1/status": `{}`, "GET " + api.GapsPath: `{}`, "POST " + api.GapPath: `{}`, "POST " + api.LeasePath: `{}`,
		"GET " + api.LatePath: `{"destinations":[{"name":"lts"}]}`, "POST " + api.LateCheckPath: `{"verdict":"accepted"}`,
	} {
		mux.HandleFunc(route, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, response) })
	}
	var mu sync.Mutex
	mux.HandleFunc("POST "+api.LatePath, func(w http.ResponseWriter, r *http.Request) {
		var request prompb.WriteRequest
		decodeBody(r, request.Unmarshal)
		mu.Lock()
		defer mu.Unlock()
		for _, series := range request.Timeseries {
			set := series.ToLabels(new(labels.ScratchBuilder), nil)
			for _, s := range series.Samples {
				deliver(set, compare.Sample{T: s.Timestamp, V: s.Value})
			}
			for _, h := range series.Histograms { // as to a destination that gets remote write 1.0
				count := labels.NewBuilder(set).Set("__name__", set.Get("__name__")+"_count").Labels()
				deliver(count, compare.Sample{T: h.Timestamp, V: float64(h.GetCountInt())})
			}
		}
		fmt.Fprint(w, "{}")
	})
	return mux
}
