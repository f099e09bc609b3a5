package ingest

import (
	"errors"
	"fmt"
	"mime"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/ingest/switchover"
	"github.com/highlander-io/highlander/ingest/tracker"
)

// request is a write request of one source, on its way through this node. A body that mixes sources becomes several requests.
type request struct {
	options       *Options
	protocol      wire.Protocol
	client        Client
	from          tracker.Request // the source that URL, headers or labels name
	tenantHeaders []string        // the headers that name its tenant
	ignored       []Ignored
	received      *buffer // memory of the whole body as received
	body          []byte  // compressed body, or the part of it that belongs to the source

	// Only the leader uses the fields below.
	id         fsm.RequestID          // set by requestID; the log has batchID instead
	seen       *tracker.Source        // the tracker's observations of the source; nil during a backfill
	epoch      uint64                 // the epoch in which the source is current
	switchover *switchover.Switchover // the switchover that made the source current; nil if it has no cutoffs, or no longer
	backfill   bool                   // the request comes from the standby buffer
	scan       *scan                  // the decoded body; nil before scanBody and after releaseScan

	fills        *groupFills // the table through which the batches have gone; nil: none
	parts        []wire.Part // bodies of the request's batches
	futures      []Future    // results of the proposed batches
	copies       []Future    // results of the batches with fsm.FlagPostponed
	duplicate    bool        // the log already has the request
	deduplicated uint64      // number of samples at or below their cutoffs, or left out for fills
	moved        uint64      // number of samples that were written before the request, among its fills
}

// sourceLabels returns the names of the labels that name a series' group and source.
func (rq *request) sourceLabels() wire.Labels { return wire.Labels{Pairs: rq.options.Pairs} }

// source returns the group and name of the request's source.
func (rq *request) source() standby.Source {
	return standby.Source{Group: rq.from.Group, Name: rq.from.Source}
}

// URL parameters and headers in which a request names its source. If both are there, the parameter counts.
const (
	paramGroup  = "highlander_group"
	paramSource = "highlander_source"
	paramWeight = "highlander_weight"

	headerTenant = fsm.UsualTenantHeader
	headerGroup  = "X-Highlander-Group"
	headerSource = "X-Highlander-Source"
	headerWeight = "X-Highlander-Weight"
)

// identify finds out who has sent a request, and reads its URL and headers: tenant, group and source, and the format of its body. An error
// names the wrong header or parameter.
func (rq *request) identify(r *http.Request, forwarded bool, tenants tenantState) (err error) {
	o, from := rq.options, &rq.from
	if r.Method != http.MethodPost {
		return newAnswerError(badMethod, "writes are POST requests")
	}
	if rq.protocol, err = parseProtocol(r.Header); err != nil {
		return newAnswerError(unsupported, err.Error())
	}
	if r.ContentLength > o.MaxBodyBytes {
		return bodyTooLargeError(o)
	}
	if !o.IgnoreTenant {
		err = rq.readTenant(r, tenants)
	}
	if err == nil {
		from.Group.Name, err = readParameterOrHeader(r, paramGroup, headerGroup)
	}
	if err == nil {
		from.Source, err = readParameterOrHeader(r, paramSource, headerSource)
	}
	if err == nil && o.RequestWeight {
		from.Weight, err = readWeight(r)
	}
	if err != nil {
		return newAnswerError(rejected, err.Error())
	}
	if from.Source != "" && from.Group.Name == "" {
		from.Group.Name = o.DefaultGroup
	}
	rq.findIgnored(r)
	rq.client = identifyClient(r, forwarded)
	return nil
}

const (
	mediaType   = "application/x-protobuf"
	mediaTypeV2 = "application/x-protobuf;proto=io.prometheus.write.v2.Request"
	protoV1     = "prometheus.WriteRequest"
	protoV2     = "io.prometheus.write.v2.Request"
)

// parseProtocol returns the version of remote write that Content-Type and Content-Encoding name. It accepts all spellings of RFC 9110:
// names in any case, optional white space, quoted parameters, empty list elements. A missing Content-Type means 1.0 and a missing
// Content-Encoding means snappy, because old senders omit them. Only names of protobuf messages are case-sensitive.
func parseProtocol(header http.Header) (wire.Protocol, error) {
	if codings := header["Content-Encoding"]; len(codings) != 1 || codings[0] != "snappy" { // only an unusual Content-Encoding is parsed, because that takes memory
		list := strings.FieldsFunc(strings.Join(codings, ","), func(r rune) bool { return r == ',' || r == ' ' || r == '\t' })
		if len(list) > 1 || len(list) == 1 && !strings.EqualFold(list[0], "snappy") {
			return 0, errors.New("Content-Encoding must be snappy (block format), once")
		}
	}
	types := header["Content-Type"]
	switch {
	case len(types) > 1:
		return 0, errors.New("more than one Content-Type")
	case len(types) == 0, types[0] == "", types[0] == mediaType:
		return wire.V1, nil
	case types[0] == mediaTypeV2:
		return wire.V2, nil
	}
	media, params, err := mime.ParseMediaType(types[0])
	if err != nil {
		return 0, fmt.Errorf("Content-Type cannot be read: %w", err)
	}
	proto, ok := params["proto"]
	switch {
	case media != mediaType:
		return 0, errors.New("Content-Type must be " + mediaType)
	case !ok, proto == protoV1:
		return wire.V1, nil
	case proto == protoV2:
		return wire.V2, nil
	}
	return 0, errors.New("Content-Type: proto must be " + protoV1 + " or " + protoV2)
}

func readWeight(r *http.Request) (uint64, error) {
	text, err := readParameterOrHeader(r, paramWeight, headerWeight)
	if err != nil || text == "" {
		return 0, err
	}
	weight, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%s or %s: not a number from 0 to 18446744073709551615: %q", paramWeight, headerWeight, text)
	}
	return weight, nil
}

// readParameterOrHeader returns the value of a URL parameter or, if that is missing, of a header. If the parameter or the header comes
// twice with different values, it returns an error.
func readParameterOrHeader(r *http.Request, param, header string) (value string, err error) {
	from := param
	if param != "" {
		value, err = findURLParameter(r.URL.RawQuery, param)
	}
	if values := r.Header[header]; err == nil && value == "" && len(values) > 0 {
		from, value = header, values[0]
		for _, other := range values[1:] {
			if other != value {
				err = errGivenTwice
			}
		}
	}
	if err == nil {
		err = checkName(value)
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w", from, err)
	}
	return value, nil
}

// findURLParameter returns the value of a URL parameter. Every request passes here, so it does not build a map of all parameters.
func findURLParameter(query, param string) (value string, err error) {
	for found := false; query != ""; {
		var pair string
		pair, query, _ = strings.Cut(query, "&")
		key, raw, _ := strings.Cut(pair, "=")
		if strings.ContainsAny(key, "%+") {
			if key, err = url.QueryUnescape(key); err != nil {
				continue // a URL parameter whose name cannot be decoded is not the wanted one
			}
		}
		if key != param {
			continue
		}
		got, err := url.QueryUnescape(raw)
		if err != nil {
			return "", err
		}
		if found && got != value {
			return "", errGivenTwice
		}
		value, found = got, true
	}
	return value, nil
}

var (
	errGivenTwice  = errors.New("given twice with different values")
	errNameUTF8    = errors.New("not valid UTF-8")
	errNameControl = errors.New("holds a control character or an invisible one")
)

// checkName returns an error if a text cannot be the name of a tenant, group or source. Names become metric labels, log fields, table cells
// and, for tenants, headers.
func checkName(s string) error {
	if len(s) > nameBytesMax {
		return fmt.Errorf("longer than %d bytes", nameBytesMax)
	}
	if !utf8.ValidString(s) {
		return errNameUTF8
	}
	for _, c := range s {
		if unicode.IsControl(c) || unicode.In(c, unicode.Cf, unicode.Zl, unicode.Zp) { // invisible characters are not allowed: two names must not look alike
			return errNameControl
		}
	}
	return nil
}
