package fetch

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"strconv"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/verify/compare"
)

// matrix decodes a query response one series at a time, because it may contain many series that are not wanted.
type matrix struct {
	*json.Decoder
	body  *limitedBody
	query Query
	list  []compare.Series
	size  resultSize

	status, resultType, failure string
	warnings                    []string
	isPartial                   bool
}

var errCutOff = errors.New("the response is cut off or damaged")

// decodeMatrix returns the series in the response to q. A truncated or partial response is an error, because the
// samples that it lacks would look like holes in the storage.
func decodeMatrix(body io.Reader, q Query) ([]compare.Series, error) {
	limited := newLimitedBody(body)
	m := &matrix{Decoder: json.NewDecoder(limited), body: limited, query: q}
	err := m.readObject(m.readField)
	if err == nil && m.More() {
		// VictoriaMetrics before 1.82 reports a limit in a second object, after an empty success.
		err = m.readObject(m.readField)
	}
	switch {
	case errors.Is(err, errTooLarge), errors.Is(err, errCutOff):
		return nil, err
	case m.status == "" && len(m.list) == 0 && !errors.Is(err, io.ErrUnexpectedEOF):
		return nil, errNoAPI
	case err != nil:
		return nil, fmt.Errorf("%w (%w); try again", errCutOff, err)
	case m.status != "success":
		return nil, &statusError{status: http.StatusUnprocessableEntity, text: errorText([]byte(m.failure))}
	case m.resultType != q.Form.resultType():
		return nil, errNoAPI
	case m.isPartial:
		m.warnings = append(m.warnings, "a storage node has not responded")
	}
	if err := errPartial(m.warnings); err != nil {
		return nil, err
	}
	return m.list, nil
}

// readField decodes the value of the named field of a query response into m, and skips unknown fields.
func (m *matrix) readField(name string) error {
	switch name {
	case "status":
		return m.Decode(&m.status)
	case "error":
		return m.Decode(&m.failure)
	case "warnings":
		return m.Decode(&m.warnings)
	case "isPartial":
		return m.Decode(&m.isPartial)
	case "data":
		return m.readObject(m.readDataField)
	}
	return m.readDataField(name)
}

// readDataField decodes the value of the named field within "data" into m, and skips unknown fields.
func (m *matrix) readDataField(name string) error {
	switch name {
	case "resultType":
		return m.Decode(&m.resultType)
	case "result":
		return m.readAll('[', m.readSeries)
	}
	return m.Decode(new(json.RawMessage))
}

// readObject reads a JSON object, and calls readField for each key. readField must consume the value.
func (m *matrix) readObject(readField func(name string) error) error {
	return m.readAll('{', func() error {
		token, err := m.Token()
		if err != nil {
			return err
		}
		name, _ := token.(string) // the decoder allows nothing else here
		return readField(name)
	})
}

// readAll reads a JSON object or array that starts with opening, and calls readElement to consume each element. It
// accepts null as empty.
func (m *matrix) readAll(opening json.Delim, readElement func() error) error {
	token, err := m.Token()
	if err != nil || token == nil {
		return err
	}
	if token != opening {
		return fmt.Errorf("expected %v, got %v", opening, token)
	}
	for m.More() {
		if err := readElement(); err != nil {
			return err
		}
	}
	_, err = m.Token()
	return err
}

// readSeries decodes one series of the result, and adds it to m.list unless the query's Name or Keep rejects it, or it
// has no sample in the period. A native histogram is represented by its count. Only a Raw query returns timestamps; for
// the other forms, the single value is placed at the end of the period.
func (m *matrix) readSeries() error {
	var element struct {
		Metric     map[string]string
		Values     json.RawMessage
		Value      [2]json.RawMessage
		Histogram  histogramCount
		Histograms []histogramCount
	}
	if err := m.Decode(&element); err != nil {
		return err
	}
	m.body.reset()
	if err := m.size.countSeries(); err != nil {
		return err
	}
	name, isWanted := m.query.Name(labels.FromMap(element.Metric))
	if !isWanted {
		return nil
	}
	samples, err := parseValues(element.Values, m.query.Period)
	for _, h := range element.Histograms {
		if m.query.Period.Has(h.T) {
			samples = append(samples, compare.Sample(h))
		}
	}
	if m.query.Form != Raw {
		last := compare.Sample{T: m.query.Period.To - 1, V: element.Histogram.V}
		if quoted := element.Value[1]; quoted != nil {
			last.V, err = strconv.ParseFloat(string(bytes.Trim(quoted, `"`)), 64)
		}
		samples = []compare.Sample{last}
	}
	if len(samples) == 0 {
		return err
	}
	compare.SortByTime(samples)
	series := compare.Series{Labels: name, Samples: samples}
	if m.query.Keep == nil || m.query.Keep(series) {
		m.list = append(m.list, series)
		m.size.bytes += bytesOf(m.list[len(m.list)-1:])
	}
	if err != nil {
		return err
	}
	return m.size.check()
}

// parseValues parses [[1700000000.5,"1"],…], which is already known to be valid JSON, and returns the samples within p
// that are not NaN. Decoding it by reflection would take most of a run's time.
func parseValues(text []byte, p compare.Period) ([]compare.Sample, error) {
	samples := make([]compare.Sample, 0, bytes.Count(text, []byte(`"`))/2)
	for {
		before, rest, found := bytes.Cut(text, []byte(`"`))
		if !found {
			return samples, nil
		}
		var value []byte
		value, text, _ = bytes.Cut(rest, []byte(`"`))
		time := bytes.Trim(before[bytes.LastIndexByte(before, '[')+1:], ", \t\r\n")
		t, timeErr := strconv.ParseFloat(string(time), 64)
		v, valueErr := strconv.ParseFloat(string(value), 64)
		if timeErr != nil || valueErr != nil {
			return nil, fmt.Errorf("expected a time and a value, got %q and %q", time, value)
		}
		if ms := milliseconds(t); p.Has(ms) && !math.IsNaN(v) {
			samples = append(samples, compare.Sample{T: ms, V: v})
		}
	}
}

func milliseconds(seconds float64) int64 { return int64(math.Round(seconds * 1000)) }

// histogramCount is the time and the count of a native histogram.
type histogramCount compare.Sample

// UnmarshalJSON decodes a [time, histogram] pair of a query response, and keeps only the time and the count.
func (h *histogramCount) UnmarshalJSON(text []byte) error {
	var seconds float64
	var histogram struct {
		Count float64 `json:",string"`
	}
	err := json.Unmarshal(text, &[]any{&seconds, &histogram})
	*h = histogramCount{T: milliseconds(seconds), V: histogram.Count}
	return err
}
